"""Commands that describe etcdctl itself: `help`, `version` and shell completion."""

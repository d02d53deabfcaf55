"""The handlers of the etcdctl and etcdutl commands, in one package per command family."""

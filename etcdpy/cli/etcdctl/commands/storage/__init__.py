"""Commands for snapshot files and data directories, shared by etcdctl and etcdutl."""

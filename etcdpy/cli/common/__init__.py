"""Command-line handling that the subcommands of `etcdpy` share."""

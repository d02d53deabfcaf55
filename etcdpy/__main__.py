"""The `etcdpy` command, also as `python -m etcdpy`: first the signals, then all the rest."""

import sys
from importlib import import_module

from etcdpy.base import signals
from etcdpy.base.collector import gc_paused
from etcdpy.base.process_title import show_as_etcd


def main() -> int:
    """Run the command; return the exit code."""
    signals.begin()
    show_as_etcd(sys.argv)
    # Not at the top: a signal that comes during these imports must find us ready.
    with gc_paused():
        cli = import_module("etcdpy.cli")
    code: int = cli.main()
    return code


if __name__ == "__main__":
    sys.exit(main())

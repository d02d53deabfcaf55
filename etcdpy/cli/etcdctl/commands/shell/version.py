"""`etcdctl version`: the etcd release whose commands and output this program follows."""

import sys
from typing import Final

from etcdpy.base.versions import __version__
from etcdpy.cli.etcdctl.invocation import Invocation

VERSION: Final = "3.5.16"
API_VERSION: Final = "3.5"


def version(invocation: Invocation) -> None:
    """Print etcd's version lines for scripts, and identify etcdpy on stderr."""
    print(f"etcdctl version: {VERSION}\nAPI version: {API_VERSION}", flush=True)
    print(f"etcdctl: this is the etcdctl of etcdpy {__version__}", file=sys.stderr)

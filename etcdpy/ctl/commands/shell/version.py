"""`etcdctl version`: the etcd release whose commands and output this program follows."""

from typing import Final

from etcdpy.ctl.invocation import Invocation

VERSION: Final = "3.5.16"
API_VERSION: Final = "3.5"


def version(call: Invocation) -> None:
    """Print the client's version without contacting a server."""
    print(f"etcdctl version: {VERSION}\nAPI version: {API_VERSION}")

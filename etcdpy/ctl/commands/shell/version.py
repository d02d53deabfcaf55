"""`etcdctl version`: the release whose commands and texts these are."""

from typing import Final

from etcdpy.ctl.invocation import Invocation

VERSION: Final = "3.5.16"
API_VERSION: Final = "3.5"


def version(call: Invocation) -> None:
    """Show it; no server is asked."""
    print(f"etcdctl version: {VERSION}\nAPI version: {API_VERSION}")

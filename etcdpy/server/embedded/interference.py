"""Detects the libraries that keep a member from running in this process."""

import os
import sys
import threading
from types import ModuleType
from typing import Final

from etcdpy.exceptions import ServerError

REMEDY: Final = (
    "run it in a child process with etcdpy.testing.Etcd(process=True), EtcdCluster(process=True)"
    " or @pytest.mark.etcd(process=True), or with the etcdpy command"
)


def find_interference(*, has_peers: bool) -> str:
    """Return why a member cannot run in this process right now, or an empty string."""
    # The member's event loop would block the one system thread that all green threads share.
    for library in ("gevent", "eventlet"):
        if getattr(threading.get_ident, "__module__", "").startswith(library):
            return f"{library} has replaced threads with green threads"
    # pyfakefs replaces `os` in each module that imports it.
    if not isinstance(os, ModuleType):
        return "pyfakefs has replaced the file system"
    if has_peers and _is_aiohttp_mocked("_request", "request", "get", "post"):
        return "aiohttp, with which it connects to its peers, is mocked"
    return ""


def check_host(*, has_peers: bool) -> None:
    """Raise ServerError if a member cannot run in this process right now."""
    if reason := find_interference(has_peers=has_peers):
        raise ServerError(f"a member cannot run in this process, because {reason}; {REMEDY}")


def may_dial_websocket() -> bool:
    """Return False while the host has replaced `ws_connect` for its own tests."""
    return not _is_aiohttp_mocked("ws_connect")


def _is_aiohttp_mocked(*names: str) -> bool:
    """Look only for `unittest.mock`, because tracing libraries wrap the same methods harmlessly."""
    session = getattr(sys.modules.get("aiohttp"), "ClientSession", None)
    methods = (getattr(session, name, None) for name in names)
    return any(hasattr(patchable, "assert_called") for patchable in (session, *methods))

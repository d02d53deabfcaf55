"""What the program that runs a member lends to its start."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager
from typing import NamedTuple, Protocol

from etcdpy.http.sockets.acceptor import Listener
from etcdpy.server.bootstrap.bootstrap import InitialState
from etcdpy.server.bootstrap.tls_setup import NO_TLS, MemberTls
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import Files


class Loader(Protocol):
    """Loads an existing store."""

    def __call__(self, data_dir: DataDir, /, *, is_chosen: bool) -> Awaitable[InitialState]:
        """Fetch a lost snapshot first, unless the operator has chosen to force this very state."""


class Site(NamedTuple):
    """A member's data directory, which a start may open more than once, and its ports."""

    files: Files
    open: Callable[[], DataDir]  # locks it
    close: Callable[[DataDir], None]  # may be called twice
    lock: Callable[[], AbstractContextManager[object]]  # works even if it is too damaged to open
    load: Loader
    clients: Sequence[Listener] = ()  # including those for metrics
    peers: Sequence[Listener] = ()
    tls: MemberTls = NO_TLS
    listen_s: float = 0.0  # how long the peers of an earlier store get to dial
    root_password: str = ""

"""Records the deletions of the v2 API for `etcdctl top --since`."""

from functools import partial
from typing import Any

from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.cluster.apply.applier import ResultReceiver
from etcdpy.http.exchange import Exchange
from etcdpy.http.usage.deletions import RANGE_KEYS_MIN, Deleter, DeletionLog
from etcdpy.http.usage.prefixes import V2
from etcdpy.pb.interval import prefix_end
from etcdpy.server.v2.backend import Backend
from etcdpy.tree.command import Command
from etcdpy.tree.paths import KEYS_ROOT


class RecordedDeletion:
    """A deletion in flight, which is recorded before `outcome` gets the result."""

    def __init__(
        self,
        log: DeletionLog,
        backend: Backend,
        exchange: Exchange,
        command: Command,
        outcome: ResultReceiver,
    ) -> None:
        origin = exchange.connection.origin
        self._deleter = Deleter(
            origin.v2_client(exchange.head.fields.authorization), origin.address
        )
        self._log = log
        self._backend = backend
        self._key = command.path[len(KEYS_ROOT) :]
        self._is_recursive = command.is_recursive
        self._outcome = outcome

    def done(self) -> bool:
        """Return False, because the deletion is recorded even if the client has left."""
        return False

    def set_result(self, event: Any, /) -> None:
        """Record the deletion once its keys are counted, which takes a moment if they are many."""
        log_index = self._backend.applying_index()
        if not event.node.is_dir:
            self._log.add_key(self._deleter, V2, self._key, event.index, log_index)
        elif self._is_recursive:
            record = partial(self._record_if_large, self._log.now_ms(), event.index, log_index)
            self._backend.tree.usage.when_counted(event.index, record)
        self._outcome.set_result(event)

    def set_exception(self, error: EtcdError, /) -> None:
        """Pass the error on. After a timeout, the directory may still be deleted."""
        if error.code == RAFT_INTERNAL and self._is_recursive:
            self._record(time_ms=0, index=0, log_index=0, keys_count=0)
        self._outcome.set_exception(error)

    def _record_if_large(self, time_ms: int, index: int, log_index: int, keys_count: int) -> None:
        if keys_count >= RANGE_KEYS_MIN:
            self._record(time_ms, index, log_index, keys_count)

    def _record(self, time_ms: int, index: int, log_index: int, keys_count: int) -> None:
        directory = self._key + b"/"
        self._log.add(
            self._deleter,
            V2,
            "Delete",
            (directory, prefix_end(directory)),
            keys_count=keys_count,
            revision=index,
            time_ms=time_ms,
            log_index=log_index,
        )

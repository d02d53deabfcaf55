"""Raises the NOSPACE alarm when writes that other members accepted fill this member's quota.

The write itself is applied like on every member, because quotas differ and applying must not
depend on them.  Only the alarm, which is a log entry of its own, makes the cluster reject writes.
Source: spec/v3/cluster-maintenance.md section 2, "Quota".
"""

import logging

from etcdpy.base.errors import EtcdError
from etcdpy.base.logs import fields
from etcdpy.mvcc.alarms import NOSPACE, AlarmRequest
from etcdpy.mvcc.command import ALARM, Command
from etcdpy.v3.backend import Backend

log = logging.getLogger("etcdpy.etcdserver")


class QuotaAlarm:
    """Checks the quota after each batch of entries, and waits for the alarm that it proposes."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._store = backend.keys.store
        self._put_count = 0  # of that store, at the last check
        self._lease_count = 0
        self._is_replaying = False
        self._is_proposed = False

    def check(self) -> None:
        """Propose the alarm if a put or a lease was applied while the quota is used up.

        Deletions and compactions never raise it: they are how an operator frees space.
        """
        backend = self._backend
        store, quota = backend.keys.store, backend.limits.keys_bytes
        put_count, lease_count = store.put_count, len(store.leases)
        has_grown = store is self._store and (
            put_count > self._put_count or lease_count > self._lease_count
        )
        self._store, self._put_count, self._lease_count = store, put_count, lease_count
        if self._is_replaying:
            return
        if not backend.is_serving:
            self._is_replaying = True
            backend.when_swept(self._forget_replay)
        elif has_grown and quota and not backend.size.may_take(0, quota):
            self._raise_alarm(quota)

    def _forget_replay(self) -> None:
        """Forget the sizes that the replay of the log has passed through.

        A defragmentation is not in the log, so a restart would otherwise undo it.
        """
        self._backend.size.defragment()
        self._is_replaying = False

    def _raise_alarm(self, quota: int) -> None:
        backend = self._backend
        if self._is_proposed or not backend.has_alarms or self._store.alarms.find(NOSPACE):
            return
        event = "message exceeded backend quota; raising alarm"
        extra = fields(event, quota_size_bytes=quota)
        log.warning("%s (quota: %d bytes)", event, quota, extra=extra)
        self._is_proposed = True
        alarm = AlarmRequest(backend.member_id, NOSPACE, is_on=True)
        try:
            backend.propose(Command(ALARM, alarm), self)
        except EtcdError as error:
            self.set_exception(error)

    def done(self) -> bool:
        """Return False: the result of the proposal is always wanted."""
        return False

    def set_result(self, _result: object, /) -> None:
        """Note that the alarm is active."""
        self._is_proposed = False

    def set_exception(self, error: EtcdError, /) -> None:
        """Note that the proposal failed; the next write tries again."""
        self._is_proposed = False
        log.warning("failed to raise the NOSPACE alarm: %s", error.cause.decode("utf-8", "replace"))

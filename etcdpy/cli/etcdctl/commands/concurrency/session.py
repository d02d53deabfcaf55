"""The session of `lock` and `elect`: keeps a lease alive, and stops the command if it is lost."""

import os
import signal
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from threading import Thread
from time import monotonic
from typing import Final

from etcdpy.cli.etcdctl.client.connection import Client, error_of
from etcdpy.cli.etcdctl.errors import CtlError
from etcdpy.cli.etcdctl.process import children
from etcdpy.cli.etcdctl.process.signals import Signals
from etcdpy.client.core.cancellation import Cancellation
from etcdpy.client.core.leases import LeaseTimer
from etcdpy.client.core.streams import LeaseKeeper, StreamError
from etcdpy.pb.messages.lease import LeaseGrantRequest, LeaseGrantResponse

#: The time between SIGTERM and SIGKILL after a lost lock. It is at most a tenth of the TTL.
_GRACE_MAX_S: Final = 1.0
#: etcd's `lock` exits with this code if a signal has killed its command.
_COMMAND_KILLED: Final = 255


class Session:
    """A lease that a thread renews. A signal or the loss of the lease sets `wakeup`."""

    def __init__(self, client: Client, ttl_s: int, *, has_deadline: bool = False) -> None:
        """Grant the lease; `client` belongs to the session from now on. Raises: CtlError."""
        channel = client.connect()
        sent_s, request = monotonic(), LeaseGrantRequest(TTL=ttl_s)
        # If a retry grants a second lease, the unused lease simply expires.
        lease = client.call(
            "Lease/LeaseGrant",
            request,
            LeaseGrantResponse,
            has_deadline=has_deadline,
            is_idempotent=True,
        )
        self.lease_id = lease.ID
        self._keeper = LeaseKeeper(channel, lease.ID, LeaseTimer(sent_s, lease.TTL))
        # The grant may have been slow, for example during an election.
        if self._left_s() < lease.TTL / 2:
            self._restart_timer(client.timeout_s if has_deadline else None)
        self._grace_s = min(_GRACE_MAX_S, lease.TTL / 10)
        self._has_ended = False
        self._signals = Signals()
        self.wakeup = self._signals.wakeup
        channel.cancellation = self._closed = Cancellation()
        Thread(target=self._renew, args=(client,), daemon=True).start()

    @property
    def is_lost(self) -> bool:
        """Whether the lease is gone, or may be because it was not renewed in time."""
        return self._has_ended or self._left_s() <= 0

    def lose(self) -> None:
        """Record that the lease is gone; any thread may call this."""
        self._has_ended = True
        self.wakeup.set()

    def close(self) -> None:
        """Stop renewing the lease."""
        self._closed.set()
        self._signals.close()

    def hold(self, error: str) -> None:
        """Wait for a signal. Raises: CtlError with this text if the lease is lost first."""
        while not self.is_lost:
            if self._signals.received:
                return
            self.wakeup.wait(self._left_s())
        raise CtlError(error)

    def run(self, command: Sequence[str], variables: Mapping[bytes, bytes]) -> None:
        """Run a command, pass signals on to it, and kill it before the lease can expire.

        Raises: CtlError unless the command succeeds.
        """
        if self.is_lost:
            raise CtlError("session expired")
        if self._signals.received:
            raise CtlError("context canceled")
        child = children.start(command, variables)

        def reap() -> None:
            child.wait()
            self.wakeup.wake()

        Thread(target=reap, daemon=True).start()
        while child.returncode is None:
            if self._has_ended or self._left_s() <= self._grace_s:
                self.lose()
                children.stop_tree(child.pid, max(0.0, min(self._grace_s, self._left_s())))
                raise CtlError("session expired")
            while self._signals.received:
                number = self._signals.received.pop(0)
                if number != signal.SIGINT or not _is_in_foreground():
                    child.send_signal(number)
            self.wakeup.wait(self._left_s() - self._grace_s)
        if child.returncode:
            code = child.returncode if child.returncode > 0 else _COMMAND_KILLED
            raise CtlError(children.describe_exit(child.returncode), code)

    def _restart_timer(self, timeout_s: float | None) -> None:
        """Renew the lease now, even if that takes longer than its TTL. Raises: CtlError."""
        self._keeper.timer = None
        try:
            if self._keeper.renew(None if timeout_s is None else monotonic() + timeout_s) is None:
                raise CtlError("session expired")
        except StreamError as error:
            raise error_of(error.status) from None

    def _left_s(self) -> float:
        assert self._keeper.timer is not None
        return self._keeper.timer.expires_s - monotonic()

    def _renew(self, client: Client) -> None:
        try:
            # If the server rejects a renewal, the lease is treated as lost.
            with closing(client), suppress(StreamError):
                self._keeper.sleep()
                while self._keeper.renew() is not None:
                    self._keeper.sleep()
        finally:
            self.lose()


def _is_in_foreground() -> bool:
    """Return whether Ctrl-C reaches our process group, so that the command already got it."""
    try:
        with open("/dev/tty", "rb", buffering=0) as terminal:
            return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    except OSError:
        return False

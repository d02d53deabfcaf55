"""Holds the password checks of a member in this process, so that a test can act during a login."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from unittest import mock

from etcdpy.server.credentials import passwords
from tests.harness.deadlines import DEADLINE_S


@contextmanager
def holding_password_checks() -> Iterator[Callable[[], None]]:
    """No check ends before the block does. Yields a function that waits until one has begun."""
    begun = threading.Event()
    released = threading.Event()
    real_matches = passwords._matches

    def matches(secret: bytes, hashed: str) -> bool:
        begun.set()
        released.wait()
        return real_matches(secret, hashed)

    def wait_for_check() -> None:
        assert begun.wait(DEADLINE_S), "no password check has begun"

    with mock.patch.object(passwords, "_matches", matches):
        try:
            yield wait_for_check
        finally:
            released.set()

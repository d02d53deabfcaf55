"""Starts a server under `garbage_census`, and reads its counts."""

import json
import socket
import time
from collections import Counter
from typing import Any

from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import Member


class Census(Member):
    """A server with its collector off."""

    def arguments(self) -> list[str]:
        self.census_port = free_port()
        python, _, _, *flags = super().arguments()
        return [python, "-m", "tests.harness.garbage_census", str(self.census_port), *flags]

    def count(self) -> Any:
        with socket.create_connection(("127.0.0.1", self.census_port), DEADLINE_S) as sock:
            return json.loads(b"".join(iter(lambda: sock.recv(65536), b"")))

    def check_nothing_left(self) -> None:
        """Wait until the objects of all requests are gone, and check that none were garbage."""
        garbage = Counter[str]()
        until_s = time.monotonic() + DEADLINE_S
        while True:
            found = self.count()
            garbage.update(found["garbage"])
            if not found["live"] or time.monotonic() > until_s:
                break
            time.sleep(0.02)
        assert not garbage, f"{self.name} has garbage: {dict(garbage)}"
        assert not found["live"], f"{self.name} keeps {found['live']}"

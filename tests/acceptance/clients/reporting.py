"""The protocol between a client script and the test that runs it.

The script writes one JSON value per line: either the result of a call, or a command for the
members, which the test confirms with a line. IDs and terms differ between runs and are omitted.
Revisions are relative to the start of a round.
"""

import json
import sys
import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any

#: How long the scripts retry a call while a member is down.
RETRY_DEADLINE_S = 30.0
REVISIONS = {"revision", "create_revision", "mod_revision"}
#: For these fields, only their presence is reported.
IDS = {"lease", "lease_id", "id", "ID", "cluster_id", "member_id", "raft_term", "leader"}
HIDDEN = {"response_header", "header"}


class Reporter:
    """Reports the results of calls, with revisions relative to `base`."""

    def __init__(self) -> None:
        self.base = 0

    def report(self, call: str, result: Any) -> None:
        """Report the result of a call, of any type."""
        print(json.dumps([call, self._plain(result)]), flush=True)

    def report_error(self, call: str, error: BaseException) -> None:
        """Report the type and the message of a call's exception."""
        self.report(call, {"raised": type(error).__name__, "words": str(error)})

    def attempt(self, name: str, call: Callable[..., Any], *arguments: Any, **named: Any) -> None:
        """Make a call, and report its result or its exception."""
        try:
            result = call(*arguments, **named)
            self.report(name, list(result) if hasattr(result, "__next__") else result)
        except Exception as error:
            self.report_error(name, error)

    def _plain(self, value: Any) -> Any:
        if isinstance(value, bytes):
            return value.decode(errors="backslashreplace")
        if value is None or isinstance(value, str | int | float):
            return value
        if isinstance(value, Mapping):
            return {name: self._field(name, held) for name, held in value.items()}
        if hasattr(value, "ListFields"):  # a protobuf message
            return {field.name: self._field(field.name, held) for field, held in value.ListFields()}
        if isinstance(value, Iterable):
            return [self._plain(one) for one in value]
        names = getattr(value, "__slots__", None) or vars(value)
        kept = sorted(name for name in names if name not in HIDDEN and not name.startswith("_"))
        return {name: self._field(name, getattr(value, name)) for name in kept}

    def _field(self, name: str, value: Any) -> Any:
        if name in REVISIONS:
            return value - self.base if value else value
        return bool(value) if name in IDS else self._plain(value)


def order(what: str) -> None:
    """Ask the test to `kill` or `start` the member, and wait until it has done so."""
    print(json.dumps({"order": what}), flush=True)
    sys.stdin.readline()


def retry(call: Callable[..., Any], *arguments: Any) -> Any:
    """Retry a call until it succeeds. Raises: its last exception, after `RETRY_DEADLINE_S`."""
    end = time.monotonic() + RETRY_DEADLINE_S
    while True:
        try:
            return call(*arguments)
        except Exception:
            if time.monotonic() > end:
                raise
            time.sleep(0.05)

"""Replays the requests of a recorded v2 scenario, and returns the steps with the new responses.

The recorder and the tests share this code, so both normalise responses in the same way.
"""

import json
import ssl
import time
from collections.abc import Callable, Mapping
from typing import Any

from tests.conformance import normalising
from tests.conformance.transcript import Step
from tests.harness.deadlines import DEADLINE_S
from tests.harness.raw_http import Head, Wire, WireError

#: A watch that is silent for this long has no more events. A short time is enough, because watchers
#: are notified before the writer gets its response.
QUIET_S = 0.05


class WatchReader:
    """The body of an open watch, line by line."""

    def __init__(self, wire: Wire) -> None:
        self.wire = wire
        self.is_ended = False
        self._text = b""

    def collect(self, count: int, quiet_s: float) -> list[bytes]:
        """Return the new lines after `count` or more and a pause of `quiet_s`, or at the end.

        Raises: WireError if fewer lines arrive before the deadline.
        """
        end = time.monotonic() + DEADLINE_S
        while not self.is_ended:
            have = self._text.count(b"\n")
            left_s = quiet_s if have >= count else max(0.05, end - time.monotonic())
            self.wire.sock.settimeout(left_s)
            try:
                part = self.wire.read_chunk()
            except TimeoutError:
                if have < count:
                    raise WireError(f"{have} of {count} events came: {self._text!r}") from None
                break
            self.is_ended = part == b""
            self._text += part
        *lines, self._text = self._text.split(b"\n")
        return lines


class Player:
    """Plays the steps of one scenario, in order, against the server on `port`.

    `tls` and `headers` apply to every request, for a server that requires TLS or credentials.
    """

    def __init__(
        self,
        port: int,
        *,
        tls: ssl.SSLContext | None = None,
        headers: Mapping[str, str] | None = None,
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        """`sleep` advances the server's time by a number of seconds."""
        self._port = port
        self._pass_time = sleep
        self._ahead_s = 0.0  # how far the server's clock is ahead of ours
        self._tls = tls
        self._headers = dict(headers or {})
        self._watches: dict[str, WatchReader] = {}

    def play(self, steps: list[Step]) -> list[Step]:
        """Return the steps with this server's responses; closes all watches at the end."""
        try:
            return [self._play_step(step) for step in steps]
        finally:
            for watch in self._watches.values():
                watch.wire.close()
            self._watches.clear()

    def _connect(self) -> Wire:
        return Wire(self._port, tls=self._tls)

    def _play_step(self, step: Step) -> Step:
        run = _OPERATIONS[step.get("op", "request")]
        try:
            response = run(self, step)
        except Exception as error:
            error.add_note(f"in step {step['step']} of {step['scenario']}: {step.get('request')}")
            raise
        return {**step, "response": response} if response is not None else dict(step)

    def _request(self, step: Step) -> dict[str, Any]:
        request = step["request"]
        expected = step.get("response", {})
        method = request["method"]
        with self._connect() as wire:
            headers = {**self._headers, **request["headers"]}
            wire.send(method, request["path"], headers, request["body"])
            head = wire.read_head()
            data = wire.read_body(method, head)
        value = normalising.parse_json(data, head.headers)
        is_json = not isinstance(value, str)
        shown, is_volatile = normalising.body(value, is_new=True, ahead_s=self._ahead_s)
        is_listing = method == "GET" and not normalising.requests_sorting(request["path"])
        is_unordered = is_listing and normalising.sort_nodes(shown)
        if is_json and "X-Etcd-Index" in head.headers and not data.endswith(b"}\n"):
            raise normalising.NormalError(f"no newline at the end of {data!r}")
        response = {
            "status": head.status,
            "headers": _shown_headers(head, expected, is_volatile=is_volatile),
            "body": shown,
        }
        if is_unordered:
            response["unordered"] = True
        if "body_raw" in expected:
            response["body_raw"] = data.decode()
        return response

    def _repeat(self, step: Step) -> dict[str, Any]:
        request = step["request"]
        expected = step.get("response", {})
        method = request["method"]
        path = request["path"]
        headers = {**self._headers, **request["headers"]}
        assert step["count"] > 0
        with self._connect() as wire:
            for number in range(step["count"]):
                body = request["body"].replace("{i}", str(number))
                wire.send(method, path, headers, body, is_last=False)
                head = wire.read_head()
                data = wire.read_body(method, head)
        shown, is_volatile = normalising.body(json.loads(data), is_new=True)
        return {
            "status": head.status,
            "headers": _shown_headers(head, expected, is_volatile=is_volatile),
            "body": shown,
        }

    def _open_watch(self, step: Step) -> dict[str, Any]:
        request = step["request"]
        expected = step.get("response", {})
        wire = self._connect()
        headers = {**self._headers, **request["headers"]}
        self._watches[step["id"]] = WatchReader(wire)
        wire.send(request["method"], request["path"], headers, request["body"], is_last=False)
        head = wire.read_head()
        shown = _shown_headers(head, expected, is_volatile=False)
        return {"status": head.status, "headers": shown}

    def _collect_watch(self, step: Step) -> dict[str, Any]:
        watch = self._watches[step["id"]]
        count = len(step["response"]["events"]) if "response" in step else step.get("want", 1)
        lines = watch.collect(count, QUIET_S)
        events = [normalising.body(json.loads(line), is_new=False)[0] for line in lines]
        return {"events": events, "ended": watch.is_ended}

    def _close_watch(self, step: Step) -> None:
        self._watches.pop(step["id"]).wire.close()

    def _sleep(self, step: Step) -> None:
        began_s = time.monotonic()
        self._pass_time(step["seconds"])
        self._ahead_s += max(0.0, step["seconds"] - (time.monotonic() - began_s))


_OPERATIONS: dict[str, Callable[[Player, Step], dict[str, Any] | None]] = {
    "request": Player._request,
    "repeat": Player._repeat,
    "watch_open": Player._open_watch,
    "watch_collect": Player._collect_watch,
    "watch_close": Player._close_watch,
    "sleep": Player._sleep,
}


def _shown_headers(head: Head, expected: dict[str, Any], *, is_volatile: bool) -> dict[str, str]:
    """Return the headers at the recording's level of detail."""
    recorded = expected.get("headers", {})
    return normalising.headers(
        head.headers,
        is_volatile=is_volatile,
        has_cors="Access-Control-Allow-Origin" in recorded,
        has_raft=recorded.get("X-Raft-Index", "<").isdigit() or expected.get("has_raft", False),
    )

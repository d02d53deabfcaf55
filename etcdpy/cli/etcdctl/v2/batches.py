"""Reads and writes many v2 keys, in batches that a member can commit together.

v2 has no request for several keys, and a member serves the requests of a connection one after the
other. So a batch has a kept connection for each request. Batches begin with one request and grow.
Whenever a proxy or a member objects, their size is halved for good. At zero, each request gets a
new connection, which no reload of a proxy interrupts.

A kept connection can be closed just as a write is sent. The key's history then shows whether the
write was applied. It is sent again only if the history has no event, and with the same condition.
"""

import re
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from http import HTTPStatus
from typing import Final

from etcdpy.cli.common.http1 import HttpError, Response, VanishedError
from etcdpy.cli.common.v2_client import Failure, parse_json
from etcdpy.cli.etcdctl.errors import CtlError
from etcdpy.cli.etcdctl.v2.client import (
    Client,
    RequestError,
    UnavailableError,
    UnknownResultError,
    V2Request,
    unknown_result,
)
from etcdpy.cli.etcdctl.v2.keys import Node, target_of
from etcdpy.cli.etcdctl.v2.values import Write, find_exact_value

#: The error codes with which the messages of the keys API begin.
NOT_FOUND: Final = "100:"
NOT_A_DIRECTORY: Final = "104:"
CONFLICTS: Final = (NOT_FOUND, "101:", "102:", NOT_A_DIRECTORY, "105:")
#: Larger batches gain little, and take more of a server's connections.
SIZE_MAX: Final = 32
#: Large values gain nothing from a batch, and would only wait in the member's memory.
_BYTES_MAX: Final = 1024 * 1024
#: The requests of a batch share the link, so they may all arrive at its end, and must not time out.
#: Beyond `_SAFE_BYTES`, a batch therefore has only what the previous one transferred in this time.
_TRANSFER_S: Final = 1.0
_SAFE_BYTES: Final = 32 * 1024
#: How a member and nginx respond at a rate limit.
_LIMIT_STATUSES: Final = (HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE)
#: The `Retry-After` of a member's rate limit.
_RETRY_S: Final = 1.0
#: A proxy counts a watch against its connection limit until it has noticed that we have closed it.
_RELEASE_S: Final = 0.1
#: After this many rounds of watches that settle nothing, the remaining results stay unknown.
_FUTILE_ROUNDS_MAX: Final = 5
#: The directory of a node that has the name that a POST gives, or of its ancestor that has one.
_QUEUE: Final = re.compile(rb"(.*?/)\d{20}(?:/|\Z)", re.DOTALL)
_REMOVALS: Final = ("delete", "compareAndDelete", "expire")

#: The error of a write, or None if it was applied.
Outcome = CtlError | RequestError | None


class Batches:
    """Sends the batches of one command. Use `close` at the end."""

    def __init__(self, client: Client, size_max: int = SIZE_MAX) -> None:
        self.client = client
        self._size_max = size_max
        self._size = 1  # at most `_size_max`
        self._bytes_max = _SAFE_BYTES

    def close(self) -> None:
        """Close the connections."""
        self.client.close()

    def split[T](self, items: Iterable[T]) -> Iterator[list[T]]:
        """Yield items in batches for `read`. Each must be sent before the next is taken."""
        batch = list[T]()
        for item in items:
            batch.append(item)
            if len(batch) >= self._size:
                yield batch
                batch = []
        if batch:
            yield batch

    def split_changes[T](
        self,
        changes: Iterable[T],
        node_of: Callable[[T], tuple[bytes, bytes | None]],
        *,
        are_removals: bool = False,
    ) -> Iterator[list[T]]:
        """Yield changes in batches for `write`, given the name and the value of each.

        A directory is written before its contents, and removed after them. In-order keys are
        written one by one, because a consumer may take them in the order of their events.
        """
        placed = list[tuple[int, bytes, int, T]]()
        for change in changes:
            name, value = node_of(change)
            match = None if are_removals else _QUEUE.match(name)
            queue = match[1] if match else b""
            depth = (queue or name.removesuffix(b"/")).count(b"/")
            placed.append((depth, queue, len(value or b""), change))
        placed.sort(key=lambda place: place[0], reverse=are_removals)
        batch = list[T]()
        batch_depth = 0
        batch_bytes = 0
        queues = set[bytes]()
        for depth, queue, size_bytes, change in placed:
            is_full = len(batch) >= self._size or batch_bytes + size_bytes > self._bytes_max
            if batch and (is_full or depth != batch_depth or queue in queues):
                yield batch
                batch = []
                batch_bytes = 0
                queues.clear()
            batch.append(change)
            batch_depth = depth
            batch_bytes += size_bytes
            if queue:
                queues.add(queue)
        if batch:
            yield batch

    def read(self, keys: Sequence[str]) -> list[Response]:
        """Return the response to a quorum read of each key. Raises: RequestError."""
        requests = [V2Request("GET", target_of(key, {"quorum": "true"})) for key in keys]
        return [
            result if isinstance(result, Response) else self.client.send(request)
            for request, result in zip(requests, self._attempt(requests), strict=True)
        ]

    def write(self, writes: Sequence[Write]) -> list[Outcome]:
        """Apply each write at most once, and return the outcomes."""
        index = self.client.seen_index
        requests = [write.to_request() for write in writes]
        began_s = time.monotonic()
        results = self._attempt(requests)
        self._fit_to_link(writes, time.monotonic() - began_s)
        lost_keys = [
            write.key
            for write, result in zip(writes, results, strict=True)
            if isinstance(result, Failure) and _is_lost(result)
        ]
        events = self._find_events(lost_keys, index)
        outcomes = list[Outcome]()
        outage: RequestError | None = None
        for write, request, result in zip(writes, requests, results, strict=True):
            try:
                if isinstance(result, Response):
                    write.check(request, result)
                elif result is not None:
                    self._settle(write, result, events, index, may_send=outage is None)
                elif outage is None:
                    write.check(request, self.client.send(request))
                else:
                    raise outage  # each further write would wait for its own timeouts
            except (CtlError, RequestError) as error:
                outcomes.append(error)
                if isinstance(error, UnavailableError | UnknownResultError):
                    outage = error
            else:
                outcomes.append(None)
        return outcomes

    def _attempt(self, requests: Sequence[V2Request]) -> list[Response | Failure | None]:
        """Send requests together, and adapt the size of the next batch.

        A result is a definite response, a failure after which the request may have been executed,
        or None if it was not. `Client.send` then tries other members, redirects and logins.
        """
        if not requests or not self._size:
            return [None] * len(requests)
        if len(requests) > self._size:  # the size has been halved since the batch was made
            size = self._size
            return self._attempt(requests[:size]) + self._attempt(requests[size:])
        attempts = self.client.send_together(requests)
        endpoint = self.client.endpoints[0]
        results = [_result_of(endpoint, attempt) for attempt in attempts]
        statuses = {attempt.status for attempt in attempts if isinstance(attempt, Response)}
        if statuses.intersection(_LIMIT_STATUSES):
            self._halve()
            time.sleep(_RETRY_S)
        elif any(isinstance(result, Failure) for result in results):
            self._halve()
        elif None not in results and len(requests) == self._size < self._size_max:
            self._grow()
        return results

    def _fit_to_link(self, writes: Sequence[Write], took_s: float) -> None:
        sent_bytes = sum(len(write.value or b"") for write in writes)
        fitting_bytes = int(sent_bytes * _TRANSFER_S / took_s) if took_s else _SAFE_BYTES
        self._bytes_max = min(max(fitting_bytes, _SAFE_BYTES), _BYTES_MAX)

    def _grow(self) -> None:
        if self.client.try_another_connection(self._size):
            self._size += 1
        else:
            self._halve()

    def _halve(self) -> None:
        self.client.close()
        self._size //= 2
        self._size_max = self._size

    def _settle(
        self,
        write: Write,
        failure: Failure,
        events: dict[str, Node | None],
        index: int,
        *,
        may_send: bool,
    ) -> None:
        """Finish a write that has no definite response. Raises: CtlError, RequestError."""
        if write.key not in events:
            raise unknown_result(failure)
        event = events[write.key]
        if event is None and may_send:
            request = write.to_request()
            try:
                write.check(request, self.client.send(request))
            except RequestError as error:
                if not str(error).startswith(CONFLICTS):
                    raise
                # The first attempt may have been applied late, and so be the cause.
                events = self._find_events([write.key], index)
                event = events.get(write.key)
                if event is None and write.key in events:
                    raise
            else:
                return
        if event is None or not self._is_event_of(write, event):
            raise unknown_result(failure)

    def _find_events(self, keys: Sequence[str], index: int) -> dict[str, Node | None]:
        """Return each key's first event after an index, or None if it has had none.

        A key is left out if its history is not available.
        """
        events = dict[str, Node | None]()
        if not keys or not index:
            return events
        try:
            # The silence of a watch means nothing at a member that is down or behind.
            self.client.send(V2Request("GET", target_of(keys[0], {"quorum": "true"})))
        except RequestError:
            return events
        query = {"wait": "true", "waitIndex": str(index + 1)}
        futile_rounds = 0
        while futile_rounds < _FUTILE_ROUNDS_MAX:
            batch = [key for key in keys if key not in events][: max(1, self._size)]
            if not batch:
                break
            watches = [V2Request("GET", target_of(key, query), is_watch=True) for key in batch]
            for key, result in zip(batch, self.client.send_together(watches), strict=True):
                if isinstance(result, Response):
                    event = parse_json(result.body)
                    if isinstance(event, dict) and "node" in event:
                        events[key] = event
                elif result.is_sent and result.is_timeout and not result.body.strip():
                    events[key] = None
            self.client.close()
            time.sleep(_RELEASE_S)
            if events.keys().isdisjoint(batch):
                futile_rounds += 1
        return events

    def _is_event_of(self, write: Write, event: Node) -> bool:
        """Return whether an event has left the node as the write would. Raises: RequestError."""
        node = event["node"]
        is_removal = event["action"] in _REMOVALS
        if is_removal or write.is_removal:
            # From its history, etcd also gives a watch of `/web2` the removal of `/web`.
            covers_key = f"{write.key}/".startswith(f"{node['key']}/")
            return is_removal and write.is_removal and covers_key
        if ("expiration" in node) != (write.ttl_s > 0):
            return False
        if write.value is None or node.get("dir"):
            return write.value is None and bool(node.get("dir"))
        if node.get("value", "").encode(errors="surrogatepass") == write.value:
            return True
        return find_exact_value(self.client, write.key, node["modifiedIndex"]) == write.value


def _result_of(endpoint: str, attempt: Response | HttpError) -> Response | Failure | None:
    """Classify an attempt for `Batches._attempt`."""
    if isinstance(attempt, Response) and attempt.status < HTTPStatus.INTERNAL_SERVER_ERROR:
        is_redirect = HTTPStatus.MULTIPLE_CHOICES <= attempt.status < HTTPStatus.BAD_REQUEST
        is_rejected = attempt.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.TOO_MANY_REQUESTS)
        return None if is_redirect or is_rejected else attempt
    failure = Failure(endpoint, attempt)
    return failure if failure.may_have_run else None


def _is_lost(failure: Failure) -> bool:
    """Return whether a connection was closed, or a proxy has responded as it does at a limit.

    After a timeout, the write may be waiting somewhere, so no history can rule it out.
    """
    cause = failure.cause
    if isinstance(cause, Response):
        return cause.status == HTTPStatus.SERVICE_UNAVAILABLE
    return not cause.is_timeout and not isinstance(cause, VanishedError)

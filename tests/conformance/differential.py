"""Sends the same random requests to a new etcdpy and a new etcd until a response differs.

    python -m tests.conformance.differential --seed 7 --steps 2000

This finds the cases that the recordings miss. `Comparer` sends each step from `random_requests` to
both servers and compares the responses byte for byte, except for what `comparable` removes. Watches
are opened between requests, and their events are compared when they are closed. The run waits for
short TTLs to expire, so that no response depends on the timing of a tick.
"""

import argparse
import json
import posixpath
import re
import sys
import tempfile
import time
from dataclasses import dataclass, field
from itertools import groupby
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import unquote

from tests.conformance import corrections
from tests.conformance.normalising import of_any_release
from tests.conformance.random_requests import (
    OTHER_ENDPOINTS,
    TRUE,
    Close,
    Generator,
    Open,
    Request,
    Step,
)
from tests.conformance.side_by_side import Pair, running_pair
from tests.harness.process import Member
from tests.harness.raw_http import Wire, WireError, read_all
from tests.harness.reference import Trait, lacks

#: An open watch that is silent for this long is assumed to have delivered all its events.
QUIET_S = 0.15
#: The tolerance for expiration times and TTLs, since the servers are queried one after the other.
SLACK_S = 3


# ---- Responses


class Reply(NamedTuple):
    """One response, or the part of it that has arrived."""

    head: bytes
    body: bytes
    is_ended: bool = True

    @property
    def status(self) -> int:
        return int(self.head.split(b" ", 2)[1]) if self.head else 0

    def field(self, name: bytes) -> bytes | None:
        for line in self.head.split(b"\r\n")[1:]:
            found, _, value = line.partition(b": ")
            if found == name:
                return value
        return None


class Stream(Wire):
    """A connection whose responses are read as `Reply`s."""

    def open_watch(self, target: bytes) -> Reply:
        self.sock.sendall(Request("GET", target).encode())
        return self.read("GET", is_watch=True)

    def read(self, method: str, *, is_watch: bool = False) -> Reply:
        """Read one response, or only the head of a watch that stays open.

        A preceding 100 Continue is noted in the head.
        """
        head = self._read_head()
        reply = Reply(head, b"")
        if method == "HEAD":
            return reply
        if reply.field(b"Transfer-Encoding") == b"chunked":
            if is_watch:
                return Reply(head, b"", is_ended=False)
            return Reply(head, b"".join(iter(self.read_chunk, b"")))
        length = reply.field(b"Content-Length")
        if length is None:  # etcd resets the connection if it has not read the whole request
            return Reply(head, self.unread + read_all(self.sock))
        return Reply(head, self.read_exactly(int(length)))

    def _read_head(self) -> bytes:
        head = self.read_until(b"\r\n\r\n")
        if head.startswith(b"HTTP/1.1 100"):
            return self.read_until(b"\r\n\r\n") + b"\r\nContinued: yes"
        return head

    def read_chunks(self, quiet_s: float) -> tuple[list[bytes], bool]:
        """Return the chunks that arrive before a pause, and whether the body has ended."""
        chunks: list[bytes] = []
        self.sock.settimeout(quiet_s)
        try:
            while True:
                chunks.append(self.read_chunk())
                if not chunks[-1]:
                    return chunks[:-1], True
        except TimeoutError:
            if self.unread:
                chunks.append(b"PARTIAL " + self.unread)
            return chunks, False


def used_stream(member: Member) -> Stream:
    """Return a connection that has served one request, since etcd rejects a long first one."""
    stream = Stream(member.client_port)
    stream.sock.sendall(Request("GET", b"/version").encode())
    stream.read("GET")
    return stream


_EXPIRATION = re.compile(rb'"expiration":"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.\d{0,8}[1-9])?Z"')
_VARYING_HEADERS = (b"Date", b"X-Etcd-Cluster-Id", b"X-Raft-Index", b"X-Raft-Term")
_SORTED = re.compile(rb"[?&]sorted=([^&]*)")
_TTL = re.compile(rb'"ttl":(-?\d+)')


class Comparable(NamedTuple):
    """The part of a response that must be equal, and the times that may differ slightly."""

    head: tuple[bytes, ...]
    body: Any
    moments: tuple[float, ...]

    def is_like(self, other: Comparable) -> bool:
        return (
            self.head == other.head
            and self.body == other.body
            and len(self.moments) == len(other.moments)
            and all(
                abs(mine - its) <= SLACK_S
                for mine, its in zip(self.moments, other.moments, strict=True)
            )
        )


def comparable(reply: Reply, *, is_sorted: bool, has_length: bool = True) -> Comparable:
    """Return a response without its date, IDs, Raft numbers and arbitrary ordering."""
    body = of_any_release(reply.body.decode("latin-1")).encode("latin-1")
    moments = []
    has_length = has_length and body == reply.body
    for match in _EXPIRATION.finditer(body):
        moments.append(time.mktime(time.strptime(match[1].decode(), "%Y-%m-%dT%H:%M:%S")))
    moments += [float(match[1]) for match in _TTL.finditer(body)]
    body = _TTL.sub(b'"ttl":0', _EXPIRATION.sub(b'"expiration":"T"', body))
    first, *lines = reply.head.split(b"\r\n")
    kept = [first]
    for line in sorted(lines):
        name, _, value = line.partition(b": ")
        if name in _VARYING_HEADERS:
            kept.append(name)
        elif name != b"Content-Length" or (has_length and not moments):
            kept.append(name + b": " + value)
    if not is_sorted and body.count(b'"key"') > 1:
        return Comparable(tuple(kept), (_in_order(body), sorted(body)), tuple(sorted(moments)))
    return Comparable(tuple(kept), body, tuple(moments))


def _in_order(body: bytes) -> str:
    """Return a body with its nodes sorted and its fields in their original order."""

    def canonical(pairs: list[tuple[str, Any]]) -> str:
        parts = []
        for name, value in pairs:
            text = sorted(value) if isinstance(value, list) else value
            parts.append(f"{name!r}={text!r}")
        return "{" + ",".join(parts) + "}"

    lines = [json.loads(line, object_pairs_hook=canonical) for line in body.splitlines()]
    return "\n".join(map(str, lines))


# ---- Comparing the servers


class DifferenceError(AssertionError):
    """The responses differ. The message lists all the steps so far."""


@dataclass
class Both:
    """A connection to each server, etcdpy first."""

    step: Step
    streams: list[Stream]
    replies: list[Reply] = field(default_factory=list)


def _is_event_of_a_sibling(step: Open, chunk: bytes) -> bool:
    """Return whether this is the removal of `/a` for a watch on `/aa`, which only etcd sends."""
    key = json.loads(chunk.decode(errors="replace"))["node"].get("key", "")
    path = posixpath.normpath(unquote(step.target.partition(b"?")[0])).removeprefix("/v2/keys")
    return path.startswith(key) and not f"{path}/".startswith(f"{key}/")


def _without_endless_ttl(step: Request) -> Request:
    """Return a request for etcd, without the TTLs that would overflow there."""
    step = step._replace(target=corrections.without_endless_ttl(step.target))
    content = corrections.without_endless_ttl(step.content)
    if content == step.content:
        return step
    if b"Transfer-Encoding" in step.headers:
        content = b"%x\r\n%b\r\n0\r\n\r\n" % (len(content), content)
    return step._replace(body=content)


class Comparer:
    """Sends each step to both servers and compares the responses."""

    def __init__(self, pair: Pair) -> None:
        self._pair = pair
        self._members: tuple[Member, Member] = (pair.etcdpy, pair.etcd)
        self._main = [used_stream(member) for member in self._members]
        self._watches: list[Both] = []
        self._raft: list[int | None] = [None, None]
        self._has_ttl = False
        self.index = pair.etcdpy.request("GET", "/v2/keys/").index
        self._stats = [self._read_stats(member) for member in self._members]
        self.steps: list[Step] = []

    def close(self) -> None:
        for stream in [*self._main, *(s for watch in self._watches for s in watch.streams)]:
            stream.close()

    def do(self, step: Step) -> None:
        """Run one step on both servers. Raises: DifferenceError."""
        self.steps.append(step)
        if isinstance(step, Request):
            if not self._is_known_to_differ(step):
                self._send(step)
        elif isinstance(step, Open):
            self._open(step)
        elif isinstance(step, Close):
            if self._watches:
                self._close(self._watches.pop(step.position % len(self._watches)))
        else:
            self._wait_for_expiry()

    def finish(self) -> None:
        """Compare what all open watches have delivered, and the counters."""
        while self._watches:
            self._close(self._watches.pop(0))
        end = time.monotonic() + 3
        while True:
            now = [self._read_stats(member) for member in self._members]
            moved = [
                {name: new[name] - old[name] for name in new}
                for old, new in zip(self._stats, now, strict=True)
            ]
            if moved[0] == moved[1]:
                return
            if time.monotonic() > end:
                raise self._differs("counters", moved[0], moved[1])
            time.sleep(0.1)

    def _is_known_to_differ(self, step: Request) -> bool:
        """Return whether etcd has no counterpart of `step`.

        No etcd can refresh a key without a TTL, and some versions cannot update a directory.
        """
        if b"refresh" in step.target + step.content and _without_endless_ttl(step) != step:
            return True
        if not (step.is_update and lacks(Trait.DIRECTORY_UPDATES)):
            return False
        found = self._send(Request("GET", step.target.partition(b"?")[0]))
        return b'"dir":true' in found.body

    def _send(self, step: Request) -> Reply:
        """Compare the responses to a request, or to its counterpart if `corrections` has one."""
        ours = self._exchange(0, step)
        if self._is_refused(step, ours):
            return ours
        step = step._replace(target=corrections.with_single_slashes(step.target))
        for_etcd = step
        if corrections.loses_value(step.method, step.target, step.content_type, step.content):
            if ours.body == corrections.encode(corrections.invalid_form(corrections.NO_VALUE)):
                explicit = step._replace(target=corrections.with_field(step.target, b"value", b""))
                ours = self._exchange(0, explicit)
                if self._is_refused(explicit, ours):
                    return ours
            elif ours.status != 400 and not corrections.updates_ttl(
                step.method, step.target, step.content
            ):
                raise self._differs("a body without a value", ours, corrections.NO_VALUE)
        elif step.method == "DELETE" and corrections.is_for_key(step.target):
            if name := corrections.find_unreadable_condition(step.target, step.content):
                error = corrections.invalid_form(corrections.NOT_A_FIELD.format(name))
                if ours.body == corrections.encode(error):
                    return ours
                if ours.status != 400:
                    raise self._differs("an unreadable condition", ours, error)
            for_etcd = step._replace(target=corrections.with_conditions(step.target, step.content))
        elif (step.method, step.target) == ("HEAD", b"/health"):
            for_etcd = step._replace(method="GET")
            ours = ours._replace(body=self._exchange(0, for_etcd).body)
            self._exchange(1, for_etcd)  # each health check counts as a read, so both get two
        is_redirect = ours.status in (301, 307)  # it stores nothing, and repeats the query
        theirs = self._exchange(1, for_etcd if is_redirect else _without_endless_ttl(for_etcd))
        theirs = theirs._replace(head=corrections.with_hint(theirs.head))
        if theirs.body == corrections.NOT_FOUND.encode():
            theirs = theirs._replace(body=corrections.NOT_FOUND_WITH_HINT.encode())
        head = theirs.head.decode("latin-1")
        head = corrections.with_redirect_of_write(step.method, head, bool(step.body))
        head = corrections.with_head_allowed(head) if step.target == b"/health" else head
        self._compare(step, [ours, theirs._replace(head=head.encode("latin-1"))])
        return ours

    def _is_refused(self, step: Request, ours: Reply) -> bool:
        """Return whether we refuse a mistake that etcd accepts. Raises: DifferenceError."""
        target = corrections.with_single_slashes(step.target)
        parts = (step.method, target, step.content_type, step.content)
        errors = corrections.find_wrong_names(*parts)
        if ignored := corrections.find_ignored_parameter(*parts):
            errors.append(ignored)
        if corrections.deletes_below_empty_name(step.method, step.target):
            errors.append(corrections.invalid_field(corrections.EMPTY_NAME))
        if ours.body in map(corrections.encode, errors):
            return True
        if errors and ours.status != 400:
            raise self._differs("a mistyped write", ours, errors)
        if not corrections.must_keep_value(*parts):
            return False
        if re.search(rb'"prevNode":\{"key":"[^"]*","value":"[^"]', ours.body):
            raise self._differs("an erased value", ours, corrections.WOULD_EMPTY)
        if ours.body != corrections.encode(corrections.invalid_form(corrections.WOULD_EMPTY)):
            return False
        # The check for authentication counts as a failed read, and etcd does not get this request.
        self._stats[0]["getsFail"] += 1
        found = self._send(Request("GET", step.target.partition(b"?")[0]))
        if not json.loads(found.body).get("node", {}).get("value"):
            raise self._differs("a refusal without a value to keep", ours, found)
        return True

    def _exchange(self, number: int, step: Request) -> Reply:
        stream = self._main[number]
        stream.sock.sendall(step.encode())
        try:
            reply = stream.read(step.method)
        except (WireError, ConnectionError, TimeoutError) as error:
            reply = Reply(b"HTTP/1.1 0 " + str(error).encode() + b"\r\nConnection: close", b"")
        if reply.field(b"Connection") == b"close":
            stream.close()
            self._main[number] = used_stream(self._members[number])
        return reply

    def _compare(self, step: Request | Open, replies: list[Reply]) -> None:
        path = step.target.partition(b"?")[0]
        if path in OTHER_ENDPOINTS:
            if path == b"/v2/stats/store" and replies[0].body.startswith(b"{"):
                return  # the counters are compared at the end
            texts = [
                self._pair.shown(member, path.decode(), reply.head + b"\r\n\r\n" + reply.body)
                for member, reply in zip(self._members, replies, strict=True)
            ]
            if texts[0] != texts[1]:
                raise self._differs("face", texts[0], texts[1])
            return
        first = _SORTED.search(step.target)
        is_sorted = first is not None and first[1] in TRUE
        is_head = isinstance(step, Request) and step.method == "HEAD"
        has_length = not (is_head and self._has_ttl)
        ours, theirs = (
            comparable(reply, is_sorted=is_sorted, has_length=has_length) for reply in replies
        )
        if not ours.is_like(theirs):
            raise self._differs("answer", replies[0], replies[1])
        self._track_indexes(step, replies)

    def _track_indexes(self, step: Request | Open, replies: list[Reply]) -> None:
        """Record the store index, and compare the Raft index where only our requests advance it."""
        index = replies[0].field(b"X-Etcd-Index")
        if index and index != b"0":
            self.index = int(index)
        body = step.body or b"" if isinstance(step, Request) else b""
        self._has_ttl = self._has_ttl or b"ttl=" in step.target + b"&" + body
        raft = [reply.field(b"X-Raft-Index") for reply in replies]
        if b"quorum=" in step.target or self._has_ttl:
            self._raft = [None, None]
        elif raft[0] is not None and raft[1] is not None:
            now = [int(raft[0]), int(raft[1])]
            if self._raft[0] is not None and self._raft[1] is not None:
                moved = [now[0] - self._raft[0], now[1] - self._raft[1]]
                if moved[0] != moved[1]:
                    raise self._differs("raft index", moved[0], moved[1])
            self._raft = [*now]

    def _open(self, step: Open) -> None:
        both = Both(step, [Stream(member.client_port) for member in self._members])
        our_stream, their_stream = both.streams
        ours = our_stream.open_watch(step.target)
        their_target = corrections.with_single_slashes(step.target)
        if ours.status != 301:  # a redirect repeats the query
            their_target = corrections.without_quorum(their_target)
        theirs = their_stream.open_watch(their_target)
        both.replies.extend([ours, theirs])
        if theirs.body == corrections.NOT_FOUND.encode():
            both.replies[1] = Reply(
                corrections.with_hint(theirs.head), corrections.with_hint(theirs.body)
            )
        # Two listed differences, which `tests/tree` compares with a model instead.
        is_spared = not ours.is_ended and b'"errorCode":401' in theirs.body
        since = re.search(rb"waitIndex=(\d+)", step.target)
        is_replayed = since and 0 < int(since[1]) <= self.index and b"stream=" in step.target
        if not is_spared:
            if ours.is_ended != theirs.is_ended:
                raise self._differs("watch head", ours, theirs)
            self._compare(step, both.replies)
        if ours.is_ended or is_spared or is_replayed:
            for stream in both.streams:
                stream.close()
        else:
            self._watches.append(both)

    def _close(self, both: Both) -> None:
        """Compare what a watch has delivered, chunk by chunk, and how it ended."""
        assert isinstance(both.step, Open)
        found = []
        for stream, quiet_s in zip(both.streams, (QUIET_S, 0.05), strict=True):
            chunks, is_ended = stream.read_chunks(quiet_s)
            if stream is both.streams[1]:  # etcd sends a removal twice to a stream on that path
                chunks = [chunk for chunk, _ in groupby(chunks)]
            shown = [comparable(Reply(b"", chunk), is_sorted=False) for chunk in chunks]
            found.append((shown, is_ended, chunks))
            stream.close()
        ours, theirs = found
        if theirs[2] and _is_event_of_a_sibling(both.step, theirs[2][0]):
            assert not (ours[2] and _is_event_of_a_sibling(both.step, ours[2][0])), both.step
            return
        is_same = ours[1] == theirs[1] and len(ours[0]) == len(theirs[0])
        if not is_same or not all(
            mine.is_like(its) for mine, its in zip(ours[0], theirs[0], strict=True)
        ):
            raise self._differs(f"delivered to {both.step}", ours[1:], theirs[1:])

    def _wait_for_expiry(self) -> None:
        """Wait until both servers have had two ticks since the last short TTL ended."""
        time.sleep(1.0)
        end = time.monotonic() + 5
        quiet_since = time.monotonic()
        before: list[int] = []
        while time.monotonic() < end:
            now = [self._read_stats(member)["expireCount"] for member in self._members]
            if now != before:
                before = now
                quiet_since = time.monotonic()
            elif now[0] == now[1] and time.monotonic() - quiet_since > 0.7:
                return
            time.sleep(0.1)
        raise self._differs("expired", before[0], before[1])

    def _read_stats(self, member: Member) -> dict[str, int]:
        stats: dict[str, int] = member.request("GET", "/v2/stats/store").json()
        return stats

    def _differs(self, what: str, ours: object, theirs: object) -> DifferenceError:
        last = "\n".join(f"  {step}"[:400] for step in self.steps[-12:])
        return DifferenceError(
            f"step {len(self.steps)}: {what}\nlast steps:\n{last}\n"
            f"ours:   {ours!r:.6000}\ntheirs: {theirs!r:.6000}"
        )


def run(pair: Pair, seed: int, step_count: int) -> None:
    """Send the steps of a seed to fresh members. Raises: DifferenceError."""
    comparer = Comparer(pair)
    generator = Generator(seed)
    try:
        for _ in range(step_count):
            comparer.do(generator.next(comparer.index))
        comparer.finish()
    finally:
        comparer.close()


def main() -> int:
    """Run the seeds, print the differences, and return the number of seeds that failed."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--seed", type=int, default=1, help="the first one")
    parser.add_argument("--seeds", type=int, default=1, help="how many")
    parser.add_argument("--steps", type=int, default=1000)
    arguments = parser.parse_args()
    failed = 0
    for seed in range(arguments.seed, arguments.seed + arguments.seeds):
        with tempfile.TemporaryDirectory() as directory, running_pair(Path(directory)) as pair:
            began_s = time.monotonic()
            try:
                run(pair, seed, arguments.steps)
                print(f"seed {seed}: alike, {time.monotonic() - began_s:.1f} s", flush=True)
            except DifferenceError as difference:
                failed += 1
                print(f"seed {seed}: {difference}", flush=True)
    return failed


if __name__ == "__main__":
    sys.exit(main())

"""Sends the same bytes to a new etcdpy and a new etcd, and normalises their responses."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.conformance import corrections
from tests.conformance.normalising import of_any_release
from tests.conformance.record import start_fresh
from tests.harness.process import AS_3_5, Kind, Member
from tests.harness.raw_http import exchange
from tests.harness.reference import in_3_5_wording

# The order matters: later patterns would also match what earlier ones replace.
_VARYING = (
    (re.compile(r"Date: [^\r]*GMT"), "Date: <date>"),
    (re.compile(r"X-Raft-(Index|Term): \d+"), r"X-Raft-\1: <number>"),
    (re.compile(r"http://127\.0\.0\.1:\d+"), "<url>"),
    (re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z"), "<time>"),
    (re.compile(r'"uptime":"[\dhmµns.]+"'), '"uptime":"<duration>"'),
    (re.compile(r'"id":\d{10,20}'), '"id":<number>'),
    (re.compile(r"\b[0-9a-f]{12,16}\b"), "<id>"),
)


def normal(data: bytes) -> str:
    """Return a response with placeholders for varying values, and with its headers sorted.

    A correct Content-Length is replaced too, because an ID with a leading zero is printed shorter.
    """
    head, _, body = data.decode("latin-1").partition("\r\n\r\n")
    first, *lines = head.split("\r\n")
    own_length = f"Content-Length: {len(body)}"
    lines = ["Content-Length: <the body's>" if line == own_length else line for line in lines]
    if " 401 " in first and not body:  # a HEAD has the length of the cause that is removed below
        lines = [re.sub(r"(?<=^Content-Length: )\d+", "<a GET's>", line) for line in lines]
    text = "\r\n".join([first, *sorted(lines)]) + "\r\n\r\n" + body
    for pattern, name in _VARYING:
        text = pattern.sub(name, text)
    return of_any_release(corrections.without_missing_role(text))


@dataclass(frozen=True, slots=True)
class Pair:
    """Both servers."""

    etcdpy: Member
    etcd: Member

    def shown(self, member: Member, path: str, reply: bytes) -> str:
        """Return the normalised response of `member` to a request for `path`."""
        return normal(reply)

    def ask(
        self,
        data: bytes,
        *,
        half_close: bool = False,
        is_peer: bool = False,
    ) -> tuple[str, str]:
        """Return the responses of etcdpy and etcd to the same bytes, etcd's with our 404 hints."""
        ours, theirs = (
            exchange(
                member.peer_port if is_peer else member.client_port, data, half_close=half_close
            ).data
            for member in (self.etcdpy, self.etcd)
        )
        if not is_peer:
            theirs = corrections.with_hint(theirs)
        elif re.match(rb"\S+ /v2/keys[/ ?]", data):
            theirs = corrections.with_hint(theirs, corrections.WRONG_PORT)
        return normal(ours), in_3_5_wording(normal(theirs))


@contextmanager
def running_pair(directory: Path, *flags: str) -> Iterator[Pair]:
    """Run a fresh member of each kind."""
    with (
        Member(Kind.ETCDPY, directory / "etcdpy", AS_3_5, *flags, name="default") as ours,
        Member(Kind.ETCD, directory / "etcd", *flags, name="default") as theirs,
    ):
        yield Pair(start_fresh(ours), start_fresh(theirs))

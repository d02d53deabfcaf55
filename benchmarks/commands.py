"""The CPU time of etcdctl's reading commands, beside that of etcd's etcdctl.

All programs read from one member of this checkout, and must print the same bytes.
"""

import contextlib
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from itertools import batched, islice
from pathlib import Path
from typing import NamedTuple

from benchmarks.contenders import Contender
from benchmarks.http_client import HttpClient, Request, require
from benchmarks.plan import Plan
from benchmarks.samples import Sample
from benchmarks.starts import UsualMember
from benchmarks.v3.caller import pour
from etcdpy.pb.requests import PutRequest
from etcdpy.pb.txn import TxnRequest
from tests.harness.originals import find_original
from tests.harness.process import Kind, Member

KEY_COUNT = 10_000
_VALUE = b"v" * 100
_TEXT = '{\n  "greeting": "Grüße, 世界"\n}'.encode() * 3
_V2_CLIENTS = 32


class Case(NamedTuple):
    """One command line. A watch is stopped after `lines_per_key` lines for each key."""

    name: str
    words: str
    api: str = "3"
    lines_per_key: int = 0


#: The time of these stands for Python's start, by API.
_STARTS = {"3": Case("get, 1 key", "get /one"), "2": Case("v2 get, 1 key", "get /one", "2")}
CASES = (
    Case("get", "get --prefix /keys/"),
    Case("get --keys-only", "get --prefix /keys/ --keys-only"),
    Case("get -w json", "get --prefix /keys/ -w json"),
    Case("get -w json, 10 times the keys", "get --prefix /many/ -w json"),
    Case("get -w protobuf", "get --prefix /keys/ -w protobuf"),
    Case("get -w fields, non-ASCII", "get --prefix /text/ -w fields"),
    Case("watch", "watch --prefix /keys/ --rev 1", lines_per_key=3),
    Case("v2 ls -r", "ls -r --sort /keys", "2"),
    Case("v2 -o json ls -r", "-o json ls -r --sort /keys", "2"),
)


def measure(plan: Plan, key_count: int = KEY_COUNT) -> Iterator[Sample]:
    """Yield each command's time, and what is left of it without Python's start."""
    cases = [case for case in CASES if plan.selects(case.name)]
    contenders = plan.contenders
    with (
        tempfile.TemporaryDirectory(dir=plan.directory) as place,
        UsualMember(Kind.ETCDPY, Path(place)) as member,
    ):
        member.start()
        _load_v3(member, key_count)
        _load_v2(member, key_count)
        for case in _STARTS.values():  # a first run compiles the modules
            _compare(case, contenders, member, key_count)
        for _ in range(plan.rounds):
            starts_ms = {}
            for api, case in _STARTS.items():
                starts_ms[api] = _compare(case, contenders, member, key_count)
                for one, cpu_ms in starts_ms[api].items():
                    yield Sample(case.name, "cpu ms", one.name, cpu_ms)
            for case in cases:
                for one, cpu_ms in _compare(case, contenders, member, key_count).items():
                    start_ms = starts_ms[case.api][one] if one.kind is Kind.ETCDPY else 0
                    yield Sample(case.name, "cpu ms", one.name, cpu_ms)
                    yield Sample(case.name, "less Python's start", one.name, cpu_ms - start_ms)


def _key(directory: str, number: int) -> str:
    return f"/{directory}/{number // 100:04}/key-{number:06}"


def _load_v3(member: Member, key_count: int) -> None:
    puts = [PutRequest(b"/one", _VALUE)]
    for directory, count, value in (
        ("keys", key_count, _VALUE),
        ("text", key_count, _TEXT),
        ("many", 10 * key_count, b"value"),
    ):
        puts += [PutRequest(_key(directory, number).encode(), value) for number in range(count)]
    pour(member, "Txn", map(_transaction, batched(puts, 100, strict=False)))


def _transaction(puts: Sequence[PutRequest]) -> TxnRequest:
    txn = TxnRequest()
    txn.success += puts
    return txn


def _load_v2(member: Member, key_count: int) -> None:
    keys = ["/one", *(_key("keys", number) for number in range(key_count))]
    with contextlib.ExitStack() as stack:
        clients = [
            stack.enter_context(contextlib.closing(HttpClient(member.client_port, None, {})))
            for _ in range(_V2_CLIENTS)
        ]
        for some in batched(keys, len(clients), strict=False):
            for client, key in zip(clients, some, strict=False):
                client.send(Request(f"/v2/keys{key}", b"value=" + _VALUE, "PUT"))
            for client in clients[: len(some)]:
                while client.receive() is None:
                    pass


def _compare(
    case: Case, contenders: Sequence[Contender], member: Member, key_count: int
) -> dict[Contender, float]:
    """Return each program's CPU time in ms. Raises: ServerError if their outputs differ."""
    times_ms = {}
    outputs = set()
    for contender in contenders:
        output, times_ms[contender] = _run(case, contender, member, key_count)
        outputs.add(output)
    require(len(outputs) == 1, f"{case.name}: the outputs differ")
    return times_ms


def _run(case: Case, contender: Contender, member: Member, key_count: int) -> tuple[bytes, float]:
    """Return a command's output and its CPU time in ms. Raises: ServerError if it fails."""
    ours = str(Path(sys.executable).with_name("etcdctl"))
    program = ours if contender.kind is Kind.ETCDPY else find_original("etcdctl")
    assert program, "etcd's own etcdctl is not on the PATH"
    words = [program, f"--endpoints={member.client_url}", *case.words.split()]
    environment = {"ETCDCTL_API": case.api, "PYTHONPATH": str(contender.sources)}
    with subprocess.Popen(words, env=environment, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        if case.lines_per_key:
            output = b"".join(islice(process.stdout, case.lines_per_key * key_count))
            process.kill()
        else:
            output = process.stdout.read()
        _, status, usage = os.wait4(process.pid, 0)
    require(output and (case.lines_per_key or not status), f"{case.name}: {program} has failed")
    return output, (usage.ru_utime + usage.ru_stime) * 1000

"""Runs each case on new members, in rounds that alternate between the servers."""

import contextlib
import json
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from benchmarks.applications import scripts
from benchmarks.applications.cases import CASES, Case, Security
from benchmarks.applications.load import Client, Events, HttpClient, Requests, require
from benchmarks.applications.scripts import as_json
from benchmarks.contenders import Contender
from benchmarks.plan import Plan
from benchmarks.samples import Sample
from benchmarks.starts import UsualMember
from benchmarks.units import cpu_us
from benchmarks.v3.mutual_tls import TlsMember
from tests.harness.process import Member
from tests.harness.secure import Files

CONNECTIONS = 32
ROUNDS_MIN = 7
WARM_UP_S = 0.3
#: Work that a server defers for this long, such as etcd's commit, still counts toward its round.
SETTLE_S = 0.12
_USER = _PASSWORD = "patroni"


def measure(plan: Plan) -> Iterator[Sample]:
    """A round lasts half of `--seconds`.  Only a trial of one round has fewer than seven."""
    rounds = 1 if plan.rounds == 1 else max(plan.rounds, ROUNDS_MIN)
    for case in (one for one in CASES if plan.selects(one.name)):
        print(f"  {case.name}", file=sys.stderr, flush=True)
        with tempfile.TemporaryDirectory(dir=plan.directory) as place:
            yield from measure_case(case, plan.contenders, Path(place), rounds, plan.seconds / 2)


def measure_case(
    case: Case, contenders: Sequence[Contender], directory: Path, rounds: int, seconds: float
) -> Iterator[Sample]:
    """Yield the CPU time per operation in each round.  Raises: ServerError if a request fails."""
    files = Files.make(directory / "files")
    with contextlib.ExitStack() as stack:
        members = [stack.enter_context(_member(case, one, directory, files)) for one in contenders]
        for member in members:
            member.launch()
        for member in members:
            member.wait_ready()
        loads = [_connect(stack, case, member, files) for member in members]
        for load in loads:
            load.run(min(seconds, WARM_UP_S))
        time.sleep(SETTLE_S)
        for _ in range(rounds):
            before_us = list(map(cpu_us, members))
            counts = [load.run(seconds) for load in loads]
            time.sleep(SETTLE_S)
            for one, member, us, count in zip(contenders, members, before_us, counts, strict=True):
                yield Sample(case.name, "cpu us each", one.name, (cpu_us(member) - us) / count)


def _member(case: Case, contender: Contender, directory: Path, files: Files) -> Member:
    member: Member
    if case.security is Security.NONE:
        member = UsualMember(contender.kind, directory / contender.name)
    else:
        member = TlsMember(contender.kind, directory / contender.name, files, "m0")
    if case.security is Security.LOGIN:
        member.options = (*files.server.flags(""), *files.flags("peer-"))
    member.sources = contender.sources
    return member


def _connect(
    stack: contextlib.ExitStack, case: Case, member: Member, files: Files
) -> Requests | Events:
    """Prepare the member, and return the load with its connections open."""
    tls = None if case.security is Security.NONE else files.context()

    def connect(kind: type[Client], headers: dict[str, str]) -> Client:
        return stack.enter_context(contextlib.closing(kind(member.client_port, tls, headers)))

    admin = connect(HttpClient, {})
    for request in scripts.seed():
        admin.call(request)
    headers = {"Authorization": _log_in(admin)} if case.security is Security.LOGIN else {}
    clients = [connect(case.client, headers) for _ in range(CONNECTIONS)]
    if case.script is not None:
        return Requests({client: case.script(number) for number, client in enumerate(clients)})
    for client in clients:
        line = client.call(as_json("watch", create_request={"key": b"watched"}))
        require(json.loads(line).get("result", {}).get("created"), line)
    return Events(clients, admin, as_json("kv/put", key=b"watched", value=scripts.VALUE))


def _log_in(admin: Client) -> str:
    """Enable authentication, and return the token of a user who is not root."""
    for name in ("root", _USER):
        admin.call(as_json("auth/user/add", name=name, password=_PASSWORD))
        admin.call(as_json("auth/role/add", name=name))
        admin.call(as_json("auth/user/grant", user=name, role=name))
    permission = {"permType": "READWRITE", "key": b"/", "range_end": b"0"}
    admin.call(as_json("auth/role/grant", name=_USER, perm=permission))
    admin.call(as_json("auth/enable"))
    login = as_json("auth/authenticate", name=_USER, password=_PASSWORD)
    return str(json.loads(admin.call(login))["token"])

"""Mutual TLS, as production runs it: Put and Range, and many clients that reconnect at once.

The servers have RSA keys of 2048 bits, as kubeadm makes them.  Clients have ECDSA keys, which cost
them less, so that their handshakes reach the server closer together.
"""

import contextlib
import os
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from benchmarks.plan import Plan
from benchmarks.samples import Sample
from benchmarks.starts import UsualMember
from benchmarks.units import cpu_us
from benchmarks.v3 import calls, clientv3, tls_load
from benchmarks.v3.caller import CallProbe, call, client_of, path_of
from benchmarks.v3.calls import KEY, MANY, PUT, Case
from benchmarks.wrk import Load
from etcdpy.pb import rpc_pb2
from etcdpy.pb.auth_pb2 import Permission
from etcdpy.pb.requests import RangeRequest
from tests.harness.certificates import Authority
from tests.harness.process import Kind, Member, ServerError
from tests.harness.secure import Files, SecureMember
from tests.http.tls import kinds

USER = PASSWORD = "bench"
REQUESTS = {"Range": RangeRequest(KEY), "Put": PUT}
DEADLINE_S = 60.0


class TlsMember(UsualMember, SecureMember):
    """A member as users start it, with mutual TLS on both ports."""

    def __init__(self, kind: Kind, directory: Path, files: Files, name: str) -> None:
        flags = [*files.flags(), *files.flags("peer-")]
        super().__init__(kind, directory, *flags, tls=files.context(), has_peer_tls=True, name=name)
        self.grpc_tls = files.context()


class Certificates:
    """The files of the servers and of root, and the certificate of the user that makes the load."""

    def __init__(self, directory: Path) -> None:
        authority = Authority(directory)
        issuer = kinds.Issued("test ca", authority.key, b"", 0, "test ca")
        server = kinds.leaf(issuer, name="server", key=kinds.rsa_key())
        own = kinds.Case("server", True, [server]).write(directory)
        self.files = Files(authority, own, authority.issue("root", "root"))
        self.user = authority.issue(USER, USER)
        for path in directory.iterdir():  # young files are read again for each handshake
            os.utime(path, (1, 1))


def measure(plan: Plan, clients: int) -> Iterator[Sample]:
    """Measure calls to one member of each kind, then `clients` that reconnect to three."""
    if not tls_load.build():
        print(f"no mutual TLS: {tls_load.MISSING}")
        return
    with tempfile.TemporaryDirectory(dir=plan.directory) as place:
        made = Certificates(Path(place))
        with contextlib.ExitStack() as stack:
            members = [_start(stack, kind, made.files, 1)[0] for kind in plan.kinds]
            yield from _measure_calls(members, made, plan)
        for kind in plan.kinds:
            with contextlib.ExitStack() as stack:
                members = _start(stack, kind, made.files, 3)
                for _ in range(plan.rounds):
                    yield from _reconnect(members, made, clients)


def _start(stack: contextlib.ExitStack, kind: Kind, files: Files, size: int) -> list[Member]:
    place = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=files.authority.directory)))
    members = [TlsMember(kind, place / f"m{n}", files, f"m{n}") for n in range(size)]
    for member in members:
        member.peers = [f"{each.name}={each.peer_url}" for each in members]
        stack.enter_context(member).launch()
    for member in members:
        member.wait_ready()
    call(members[0], "Put", PUT)
    return members


def _measure_calls(members: Sequence[Member], made: Certificates, plan: Plan) -> Iterator[Sample]:
    def cases(state: str, tokens: Mapping[str, str]) -> list[Case]:
        def case(method: str) -> Case:
            def run(url: str, clients: int, seconds: int) -> Load:
                words = url + path_of(method), REQUESTS[method].encode(), clients, seconds
                return tls_load.run(*words, pair=made.user, token=tokens.get(url, ""))

            return Case(f"{method}, mutual TLS{state}", MANY, run)

        return list(map(case, REQUESTS))

    go_files = made.files.authority.path, made.user.cert, made.user.key
    for case in cases("", {}) + clientv3.cases(", mutual TLS", *map(str, go_files)):
        yield from calls.measure(members, case, plan.seconds, plan.rounds)
    tokens = {member.client_url: _enable_auth(member) for member in members}
    for case in cases(", auth by token", tokens) + cases(", auth by certificate", {}):
        yield from calls.measure(members, case, plan.seconds, plan.rounds)


def _ask(member: Member, method: str, request) -> bytes:
    with client_of(member) as client:
        path = f"/etcdserverpb.{method}"
        answer = client.call(path, request.SerializeToString(), timeout_s=DEADLINE_S)
    if not answer.status.is_ok:
        raise ServerError(f"{method}: {answer.status.text}")
    return answer.message


def _enable_auth(member: Member) -> str:
    """Enable authentication; return a token of a user who may use the one key."""
    for name in ("root", USER):
        _ask(member, "Auth/UserAdd", rpc_pb2.AuthUserAddRequest(name=name, password=PASSWORD))
        _ask(member, "Auth/RoleAdd", rpc_pb2.AuthRoleAddRequest(name=name))
        _ask(member, "Auth/UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user=name, role=name))
    permission = Permission(permType=Permission.READWRITE, key=KEY)
    grant = rpc_pb2.AuthRoleGrantPermissionRequest(name=USER, perm=permission)
    _ask(member, "Auth/RoleGrantPermission", grant)
    _ask(member, "Auth/AuthEnable", rpc_pb2.AuthEnableRequest())
    login = rpc_pb2.AuthenticateRequest(name=USER, password=PASSWORD)
    return rpc_pb2.AuthenticateResponse.FromString(_ask(member, "Auth/Authenticate", login)).token


def _status(member: Member) -> rpc_pb2.StatusResponse:
    message = _ask(member, "Maintenance/Status", rpc_pb2.StatusRequest())
    return rpc_pb2.StatusResponse.FromString(message)


def _reconnect(members: Sequence[Member], made: Certificates, clients: int) -> Iterator[Sample]:
    """Have all clients connect to the leader at once, while another client writes."""
    case, kind = f"v3 Reconnect of {clients:,} clients, 3 members, mutual TLS", members[0].kind
    print(f"  {case}, {kind}", file=sys.stderr, flush=True)
    before = {member: _status(member) for member in members}
    (leader,) = (one for one, its in before.items() if its.leader == its.header.member_id)
    url, before_us = leader.client_url + path_of("Range"), cpu_us(leader)
    with CallProbe(leader, "Put probe", "Put", PUT) as probe:
        load = tls_load.run(url, REQUESTS["Range"].encode(), clients, 0, pair=made.user)
    took_us = cpu_us(leader) - before_us
    term = max(_status(member).raftTerm for member in members)
    yield Sample(case, "elections", kind, term - before[leader].raftTerm)
    yield Sample(case, "s to last", kind, load.duration_us / 1e6)
    yield Sample(case, "cpu us each", kind, took_us / clients)
    yield Sample(f"{case}: Put probe", "worst ms", kind, max(probe.times_ms))
    if load.errors or probe.failures:
        yield Sample(case, "errors", kind, load.errors + probe.failures)

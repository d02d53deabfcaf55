"""v2 and DNS discovery, compared with etcd. Each server also acts as the other's registry.

Source: spec/v2/cluster.md section 4.
"""

import json
import re
import shutil
import socket
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from tests.harness.certificates import SERVER_AUTH, Authority
from tests.harness.client import Connection
from tests.harness.deadlines import DEADLINE_S
from tests.harness.discovery import DOMAIN, DiscoveryMember
from tests.harness.dns import NameServer
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member, wait_until
from tests.harness.reference import comparable

pytestmark = [pytest.mark.slow, pytest.mark.live]

KEYS = "/v2/keys"
SIZE = 3
EXIT = "--discovery-fallback=exit"
#: Log lines about the progress or failure of discovery.
_LINE = re.compile(r"^\S+ \S+ ([CEWNI] \| (?:discovery|etcdmain|embed): .*)$", re.MULTILINE)
_UNRELATED = re.compile(
    r"etcd\w* Version|Git SHA|Go Version|Go OS|maximum number of CPUs|embed: (name|data dir"
    r"|member dir|heartbeat|election|snapshot count|advertise client URLs) ?=|listening for"
    r"|now serving"
)


@pytest.fixture(scope="module")
def registry(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    """A real etcd, at which members of both kinds register."""
    with Member(Kind.ETCD, tmp_path_factory.mktemp("registry")) as member:
        yield member.start()


@pytest.fixture
def started(tmp_path: Path) -> Iterator[Started]:
    with ExitStack() as stack:
        yield Started(tmp_path, stack)


class Started:
    """The members that one test starts, which are stopped after it."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory = directory
        self.stack = stack
        self.count = 0

    def member(
        self, kind: Kind, *options: str, name: str = "m", **settings: object
    ) -> DiscoveryMember:
        """Start a member without waiting until it is ready."""
        self.count += 1
        directory = self.directory / f"{self.count}-{kind}"
        member = DiscoveryMember(kind, directory, *options, name=name, **settings)  # type: ignore[arg-type]
        self.stack.enter_context(member)
        member.launch()
        return member


def lines_of(member: Member) -> list[str]:
    """Return a member's log lines about discovery."""
    found = comparable(_LINE.findall(member.log_text()))
    return [line for line in found if not _UNRELATED.search(line)]


def normalised_lines(member: Member) -> list[str]:
    """Return those lines without the member's own IDs, URLs and command name."""
    text = "\n".join(lines_of(member))
    text = text.replace(f"See '{member.kind} --help'", "See '<command> --help'")
    text = text.replace(str(member.directory), "<dir>").replace(str(member.peer_port), "<port>")
    text = re.sub(r"found self [0-9a-f]+", "found self <id>", text)
    return re.sub(r"\[\d+\]\)", "[<index>])", text).splitlines()


def wait_for_line(member: Member, text: str, count: int = 1) -> None:
    def is_logged() -> bool:
        return member.log_text().count(text) >= count or not member.is_running

    wait_until(is_logged, DEADLINE_S, f"{text!r} in the log")
    assert member.log_text().count(text) >= count, member.log_tail()


def put(registry: Member, key: str, value: str) -> None:
    assert registry.request("PUT", f"{KEYS}/{key}", {"value": value}).status < 300


Prepare = Callable[[Member, str], Sequence[str]]


def size(text: str, *values: str) -> Prepare:
    """Return a function that creates a discovery token with this size and these registrations."""

    def prepare(registry: Member, token: str) -> Sequence[str]:
        put(registry, f"{token}/_config/size", text)
        for number, value in enumerate(values):
            put(registry, f"{token}/{number}", value)
        return ["--discovery", f"{registry.client_url}{KEYS}/{token}", EXIT]

    return prepare


def at(url: str, *options: str) -> Prepare:
    return lambda registry, token: ["--discovery", url.format(registry.client_url), *options, EXIT]


FAILURES: dict[str, Prepare] = {
    "size is no number": size("x"),
    "size is signed": size("+1"),
    "size is too large": size(str(2**64)),
    "full": size("1", "a=http://127.0.0.1:1"),
    "a bad URL": size("2", "foo"),
    "a name twice": size("2", "m=http://127.0.0.1:1"),
    "a URL twice": size("3", "a=http://127.0.0.1:1", "b=http://127.0.0.1:1"),
    "no size": at("{}/v2/keys/nowhere"),
    "no registry": at("{}/version"),
    "no page": at("{}/nothing"),
    "no URL": at("http://a b/x"),
    "with initial-cluster": at("{}/v2/keys/x", "--initial-cluster", "m=http://127.0.0.1:1"),
    "with a domain": at("{}/v2/keys/x", "--discovery-srv", DOMAIN),
    "existing": at("{}/v2/keys/x", "--initial-cluster-state", "existing"),
    "a suffix alone": lambda registry, token: ["--discovery-srv-name", "x"],
}


def short(cases: Iterable[str], *long: str) -> list[Any]:
    """Return the cases, with those that `tests/server/bootstrap` also covers marked as soak."""
    return [pytest.param(each, marks=[pytest.mark.soak] if each in long else []) for each in cases]


@pytest.mark.parametrize(
    "case",
    short(
        FAILURES,
        *("size is signed", "size is too large", "a name twice", "no page", "with a domain"),
    ),
)
def test_discovery_failures_have_etcds_messages(
    registry: Member, started: Started, case: str
) -> None:
    sides = []
    for kind in Kind:
        token = f"refused/{case.replace(' ', '-')}/{kind}"
        options = FAILURES[case](registry, token)
        sides.append((started.member(kind, *options), token))
    codes = [member.wait_exit(DEADLINE_S) for member, _ in sides]
    ours, theirs = (
        [line.replace(token, "<token>") for line in normalised_lines(member)]
        for member, token in sides
    )
    assert ours == theirs
    assert ours
    assert codes == [1, 1]


def test_a_registered_member_that_lost_its_data_gets_an_error(
    registry: Member, started: Started
) -> None:
    """A waiting member also logs which peers it is waiting for, until all have registered."""
    reported = []
    for number, kind in enumerate(Kind):
        token = f"again/{number}"
        member = started.member(kind, *size("2")(registry, token))
        wait_for_line(member, "waiting for 1 more")
        waiting = normalised_lines(member)
        member.kill()
        shutil.rmtree(member.data_dir)
        member.launch()
        assert member.wait_exit(DEADLINE_S) == 1
        reported.append(
            [line.replace(token, "<token>") for line in [*waiting, *normalised_lines(member)]]
        )
    assert reported[0] == reported[1]
    assert any("has previously registered" in line for line in reported[0])


def test_a_member_retries_until_the_registry_is_reachable(tmp_path: Path, started: Started) -> None:
    """This also holds if the discovery proxy is not listening yet."""
    registry = Member(Kind.ETCDPY, tmp_path / "late")
    started.stack.enter_context(registry)
    registry.start()
    url = f"{registry.client_url}{KEYS}/late"
    kinds = list(Kind)
    for kind in kinds:
        put(registry, f"late/{kind}/_config/size", "1")
    registry.stop()
    alone = [started.member(kind, "--discovery", f"{url}/{kind}", EXIT) for kind in kinds]
    dead = ["--discovery", f"{url}/never", "--discovery-proxy", f"127.0.0.1:{free_port()}", EXIT]
    proxied = [started.member(kind, *dead) for kind in kinds]
    for member in alone + proxied:
        wait_for_line(member, "retrying in 2s")
    for members in (alone, proxied):
        output = [
            "\n".join(normalised_lines(member)).partition("retrying in 2s")[0] for member in members
        ]
        assert output[0].replace("etcdpy", "etcd") == output[1]
        assert "connection refused" in output[0]
    registry.start()
    for member in alone:
        member.wait_ready()


def test_a_request_to_a_silent_registry_times_out(started: Started) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}/x"
        members = [started.member(kind, "--discovery", url, EXIT) for kind in Kind]
        assert [member.wait_exit(DEADLINE_S) for member in members] == [1, 1]
    ours, theirs = map(normalised_lines, members)
    assert ours == theirs


@pytest.mark.parametrize("registry_kind", list(Kind))
def test_three_members_form_a_cluster_and_a_fourth_finds_it_full(
    tmp_path: Path, started: Started, registry_kind: Kind
) -> None:
    """etcd members use an etcdpy registry, and etcdpy members use an etcd registry."""
    options = ["--discovery-service"] if registry_kind is Kind.ETCDPY else []
    registry = Member(registry_kind, tmp_path / "registry", *options)
    started.stack.enter_context(registry)
    registry.start()
    if registry_kind is Kind.ETCDPY:
        kind = Kind.ETCD
        response = registry.request("GET", f"/new?size={SIZE}")
        assert response.status == 200
        url = response.body.decode()
        assert url.startswith(f"{registry.client_url}{KEYS}/_etcd/registry/")
    else:
        kind = Kind.ETCDPY
        put(registry, "t/_config/size", str(SIZE))
        url = f"{registry.client_url}{KEYS}/t"
    members = [
        started.member(kind, "--discovery", url, name=f"m{number}") for number in range(SIZE)
    ]
    for member in members:
        member.wait_ready()
    wait_for_names(members[0])
    wrote = members[0].request("PUT", f"{KEYS}/x", {"value": "1"})
    # Bootstrap writes three records, three names and the version (2N+1). The user's write is next.
    assert wrote.index == 2 * SIZE + 2
    fourth = started.member(kind, "--discovery", url, EXIT, name="m4")
    assert fourth.wait_exit(DEADLINE_S) == 1
    output = "failed to join discovery cluster (discovery: cluster is full)"
    assert any(output in line for line in lines_of(fourth))
    # A member with data no longer needs the registry.
    registry.kill()
    members[0].stop()
    members[0].start()
    members[0].wait_for_log("discovery token ignored since a cluster has already been")


def wait_for_names(member: Member) -> None:
    """Wait until a member lists all names, which it may apply after the others are ready."""

    def lists_all() -> bool:
        with Connection(member.client_url, DEADLINE_S) as connection:
            response = connection.request("GET", "/v2/members")
        names = sorted(listed["name"] for listed in json.loads(response.body)["members"])
        return names == [f"m{number}" for number in range(SIZE)]

    wait_until(lists_all, DEADLINE_S, f"all names at {member.name}")


# DNS discovery


@pytest.fixture
def names(tmp_path: Path) -> Iterator[NameServer]:
    directory = tmp_path / "names"
    directory.mkdir()
    with NameServer(directory) as server:
        server.private("true")  # skips if processes cannot be given a private DNS server
        yield server


def list_members(
    names: NameServer, members: Sequence[DiscoveryMember], service: str, suffix: str = ""
) -> None:
    for member in members:
        names.add(member.host, "A", "127.0.0.1")
        record = f"0 0 {member.peer_port} {member.host}."
        names.add(f"_{service}{suffix}._tcp.{DOMAIN}", "SRV", record)


@pytest.mark.parametrize("kind", [Kind.ETCDPY, pytest.param(Kind.ETCD, marks=pytest.mark.soak)])
def test_dns_discovery_trusts_peers_with_a_certificate_for_the_domain(
    tmp_path: Path, names: NameServer, kind: Kind
) -> None:
    """Without a peer CA, the system's CAs are trusted and the certificate must name the domain."""
    authority = Authority(tmp_path)
    pair = authority.issue("server", dns=(DOMAIN,), ips=(), usages=(SERVER_AUTH,))
    with ExitStack() as stack:
        members = [
            DiscoveryMember(
                kind,
                tmp_path / f"m{number}",
                *("--discovery-srv", DOMAIN, "--discovery-srv-name", "try"),
                *pair.flags("peer-"),
                name=f"m{number}",
                names=names,
                scheme="https",
                trusted=authority.path,
            )
            for number in range(SIZE)
        ]
        list_members(names, members, "etcd-server-ssl", "-try")
        for member in members:
            stack.enter_context(member).launch()
        for member in members:
            member.wait_ready()
        wait_for_names(members[0])
        assert members[1].request("PUT", f"{KEYS}/x", {"value": "1"}).index == 2 * SIZE + 2
        own = f"got bootstrap from DNS for etcd-server at m0={members[0].advertised_peer_url}"
        members[0].wait_for_log(own)


def test_srv_records_for_http_are_used_too(tmp_path: Path, names: NameServer) -> None:
    """etcd 3.4 ignores them, contrary to its documentation."""
    with ExitStack() as stack:
        members = [
            DiscoveryMember(
                Kind.ETCDPY,
                tmp_path / f"m{number}",
                *("--discovery-srv", DOMAIN),
                name=f"m{number}",
                names=names,
            )
            for number in range(SIZE)
        ]
        list_members(names, members, "etcd-server")
        for member in members:
            stack.enter_context(member).launch()
        for member in members:
            member.wait_ready()
        wait_for_names(members[0])


SSL = f"_etcd-server-ssl._tcp.{DOMAIN}"
#: SRV records in which a member finds no peers, or does not find itself.
RECORDS: dict[str, list[tuple[str, str, str]]] = {
    "nothing": [],
    "no record": [(SSL, "A", "127.0.0.1")],
    "another scheme": [(SSL, "SRV", f"0 0 {{port}} m.{DOMAIN}.")],
    "another scheme, and others": [
        (SSL, "SRV", f"0 0 {{port}} m.{DOMAIN}."),
        (SSL, "SRV", f"1 0 1 other.{DOMAIN}."),
        (SSL, "SRV", f"2 0 2 other.{DOMAIN}."),
    ],
    "a target without an address": [(SSL, "SRV", f"0 0 {{port}} nobody.{DOMAIN}.")],
    "others": [(SSL, "SRV", f"0 0 1 other.{DOMAIN}."), (SSL, "SRV", f"1 0 1 none.{DOMAIN}.")],
    "more than a datagram": [
        (SSL, "SRV", f"{priority} 0 {priority + 1} other.{DOMAIN}.") for priority in range(40)
    ],
}


NO_OWN_ADDRESS = "an own host without an address"
SERVER_FAILS = "a server that fails"


@pytest.mark.parametrize(
    "case",
    short(
        [*RECORDS, NO_OWN_ADDRESS, SERVER_FAILS],
        *("no record", "another scheme", "a target without an address"),
    ),
)
def test_unusable_srv_records_get_etcds_error_messages(
    names: NameServer, started: Started, case: str
) -> None:
    reported = []
    for kind in Kind:
        directory = started.directory / kind
        options = ("--discovery-srv", DOMAIN)
        member = DiscoveryMember(kind, directory, *options, name="m", names=names)
        started.stack.enter_context(member)
        names.clear()
        if case == SERVER_FAILS:
            names.failing.add("SRV")
        if case != NO_OWN_ADDRESS:
            names.add(member.host, "A", "127.0.0.1")
        names.add(f"other.{DOMAIN}", "A", "127.0.0.2")
        for name, kind_of_record, value in RECORDS.get(case, []):
            names.add(name, kind_of_record, value.format(port=member.peer_port))
        member.launch()
        assert member.wait_exit(DEADLINE_S) == 1, member.log_tail()
        # etcd gives one reason for https and one for http; we give only the relevant one.
        reported.append([line.partition("; ")[0] for line in normalised_lines(member)])
    ours, theirs = reported
    assert ours == theirs
    assert ours

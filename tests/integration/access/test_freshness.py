"""A request sees current data and current accounts, unless `permissions.py` declares it local."""

import gc
import json
import re
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from urllib.parse import urlsplit

import grpc
import pytest

from etcdpy import Client
from etcdpy.pb import rpc_pb2
from etcdpy.server.console.guard import CONSOLE_HEADER
from tests.cli.etcdctl.in_process import run
from tests.conformance.v3.permission_matrix import PASSWORD
from tests.conformance.v3.player import Player
from tests.conformance.v3.recordings import Script
from tests.harness.auth_requests import FAST_HASHES, basic, http, succeed
from tests.harness.client import FORM, Connection
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.link_proxy import Rule
from tests.harness.process import ROOT as REPOSITORY
from tests.harness.process import Kind, wait_until
from tests.harness.saved_v2 import read_saved_v2
from tests.integration.auth_setup import PROTECTED, REQUESTS, ROOT, AuthSetup, http_requests
from tests.integration.permissions import (
    ANY,
    BROWSING,
    CONSOLE_ROUTES,
    LOCAL,
    NOT_LOCAL,
    ROUTES,
    RPCS,
    Needs,
    body_for,
)

pytestmark = [
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]

#: A short election timeout also shortens the request timeout, for which these tests wait.
FLAGS = (*FAST_HASHES, "--discovery-service", "--enable-console", "--election-timeout=500")
WAIT_S = DEADLINE_S + 10
LOGIN = f"--user=root:{PASSWORD}"
RUNBOOK = REPOSITORY / "docs/runbooks/two-clusters.md"
#: Without authentication, the member checks a change of the membership before it tries the log.
CHECKED_FIRST = ("/v2/members", "Cluster/Member", "MoveLeader")
NO_QUORUM = ("timed out", "deadline exceeded", "no leader", "cannot confirm", "is behind")


def test_every_route_and_rpc_is_declared():
    names = {*RPCS, *CONSOLE_ROUTES, *(f"browse {name}" for name in BROWSING)}
    for path, methods in ROUTES["client"].items():
        names |= {f"{method} {path}" for method, needs in methods.items() if needs is not Needs.RPC}
    assert sorted([*LOCAL, *NOT_LOCAL]) == sorted(names)


def is_route_served(url, headers, method, target):
    headers = {**headers, "Content-Type": FORM, CONSOLE_HEADER: "1"}
    body = body_for(target) if method in ("PUT", "POST") else None
    if target == "/config/local/log":
        body = json.dumps({"Level": "INFO"})
    with Connection(url, deadline_s=WAIT_S) as connection:
        status = connection.request(method, target, body, headers).status
    assert status != 401, target
    return status < 500


def is_rpc_served(member, headers, path, fields, *options):
    script = Script()
    script.saved["peer_url"] = member.peer_url
    request = script.fill(REQUESTS.get(path, rpc_pb2.StatusRequest)(), fields)
    with grpc.insecure_channel(urlsplit(member.client_url).netloc) as channel:
        responses = channel.unary_stream(path)(
            request.SerializeToString(), metadata=(*headers.items(), *options), timeout=WAIT_S
        )
        try:
            next(responses)
        except grpc.RpcError:  # any other error is a verdict, which also shows the member's state
            is_unavailable = responses.code().name in ("UNAVAILABLE", "DEADLINE_EXCEEDED")
            return not (is_unavailable or any(text in responses.details() for text in NO_QUORUM))
    return True


def list_probes(member, v2_headers, v3_headers):
    """Yield the name of a request, whether it is local, and a function that sends it."""
    route = partial(is_route_served, member.client_url, v2_headers)
    rpc = partial(is_rpc_served, member, v3_headers)
    for port, method, target, _ in http_requests():
        if port == "client":
            path = target.removesuffix("/").removesuffix("/a")
            is_local = not LOCAL.isdisjoint({f"{method} {path}", f"{ANY} {path}"})
            yield f"{method} {target}", is_local, partial(route, method, target)
    for name in BROWSING:
        yield name, f"browse {name}" in LOCAL, partial(route, "GET", f"/ui/api/v2/browse/{name}")
    for name in CONSOLE_ROUTES:
        send = partial(is_route_served, member.client_url, v3_headers, *name.split())
        yield name, name in LOCAL, send
    for path, cases in RPCS.items():
        for _, fields in cases:
            is_local = path in LOCAL and not fields.get("linearizable")
            yield f"{path} {fields}", is_local, partial(rpc, path, fields)
    # These ask for the member's own copy.
    for path in ("/v2/keys/a", "/v2/auth/users", "/v2/auth/roles", "/v2/auth/enable"):
        yield f"own {path}", True, partial(route, "GET", f"{path}?quorum=false")
    yield "own /new", False, partial(route, "GET", "/new?quorum=false")  # it is a write
    own_range = {"key": "y", "serializable": True}
    yield "own Range", True, partial(rpc, "/etcdserverpb.KV/Range", own_range)
    own_txn = {"success": [{"request_range": own_range}]}
    yield "own Txn", True, partial(rpc, "/etcdserverpb.KV/Txn", own_txn)
    snapshot = "/etcdserverpb.Maintenance/Snapshot"
    yield "own Snapshot", True, partial(rpc, snapshot, {}, ("consistency", "s"))


@pytest.fixture(scope="module", params=["open", *PROTECTED])
def survivor(request, tmp_path_factory):
    """The mode, a member that has lost its only peer, and root's headers for v2 and for v3."""
    with Cluster(Kind.ETCDPY, tmp_path_factory.mktemp(request.param), 2, *FLAGS) as cluster:
        member, other = cluster.start().all
        headers = {}, {}
        if request.param in PROTECTED:
            with Player(member.client_url) as player:
                setup = AuthSetup(request.param, member, "", player)
            headers = setup.headers(ROOT, "v2"), setup.headers(ROOT, "v3")
        authorization = headers[0].get("authorization", "")
        assert http(member, "PUT", "/v2/keys/a?value=1", None, authorization).status == 201
        other.kill()
        yield request.param, member, headers


@pytest.mark.slow
def test_only_what_is_declared_local_works_without_a_quorum(survivor):
    mode, member, headers = survivor
    probes = list(list_probes(member, *headers))
    with ThreadPoolExecutor(len(probes)) as pool:
        results = [(name, is_local, pool.submit(send)) for name, is_local, send in probes]
    wrong = [name for name, is_local, result in results if result.result() != is_local]
    if mode == "open":
        wrong = [name for name in wrong if not any(part in name for part in CHECKED_FIRST)]
    assert not wrong


def run_as_printed(member, *words):
    """Run etcdctl with its real default timeouts, after which a login gives up."""
    arguments = [f"--endpoints={member.client_url}", *map(str, words)]
    code, out, err = run(arguments, {}, b"", "/", is_patient=False)
    gc.collect()  # else the socket that is left open is held against a later test
    return code, out.decode(), err.decode()


@pytest.mark.slow
def test_a_snapshot_without_a_quorum_is_saved_only_on_request(survivor, tmp_path):
    mode, member, _ = survivor
    file = tmp_path / "own.db"
    save = ("snapshot", "save", file)
    login = () if mode == "open" else (LOGIN,)
    code, _, err = run_as_printed(member, *login, *save)
    assert (code != 0, "--consistency=s" in err, file.exists()) == (True, True, False)
    if login:
        wrong_login = ("--user=root:wrong", "--command-timeout=1s", "--dial-timeout=1s")
        assert run_as_printed(member, *wrong_login, *save, "--consistency=s")[0] != 0
        assert not file.exists()
    (printed,) = set(re.findall(r"etcdctl (snapshot save [^`]*) \S+\.db`", RUNBOOK.read_text()))
    code, _, err = run_as_printed(member, *login, *printed.split(), file)
    assert (code, err) == (0, "")
    assert read_saved_v2(file).tree.usage.keys == 1


@pytest.mark.parametrize("survivor", ["both"], indirect=True)
def test_the_python_client_saves_the_own_copy_with_a_password(survivor, tmp_path):
    _, member, _ = survivor
    with Client(member.client_url, user="root", password=PASSWORD) as client:
        client.maintenance.snapshot(tmp_path / "own.db", serializable=True, timeout=3)
    assert read_saved_v2(tmp_path / "own.db").tree.usage.keys == 1


@pytest.mark.slow
@pytest.mark.parametrize("survivor", ["open", "both"], indirect=True)
def test_the_status_and_top_work_without_a_quorum(survivor):
    mode, member, _ = survivor
    login = () if mode == "open" else (LOGIN,)
    assert member.name in run_as_printed(member, *login, "cluster", "status")[1]
    report = json.loads(run_as_printed(member, *login, "top", "-w", "json", "--count", "1")[1])
    assert len(report["members"]) == 2


# A follower that lags


@pytest.fixture(scope="module")
def lagging(tmp_path_factory):
    """A leader and a follower that gets its entries late, with one root in both APIs."""
    directory = tmp_path_factory.mktemp("lagging")
    (directory / "password").write_text("pw")
    flags = (*FAST_HASHES, f"--root-password-file={directory / 'password'}")
    with Cluster(Kind.ETCDPY, directory, 3, *flags, links=True) as cluster:
        for member in cluster.members:
            member.options += (f"--audit-log={directory / member.name}.audit",)
        leader = cluster.start().leader()
        follower = cluster.followers()[0]
        cluster.links.set_rules({(leader.name, follower.name): Rule(delay_s=0.2)})
        yield leader, follower


def test_v2_judges_by_the_accounts_that_the_leader_has_acknowledged(lagging):
    leader, follower = lagging
    root = basic("root:pw")
    ann = basic("ann:pw")

    def change(**user):
        assert http(leader, "PUT", "/v2/auth/users/ann", {"user": "ann", **user}, root).status < 300

    change(password="pw")
    assert http(follower, "GET", "/v2/auth/users/ann", None, root).status == 200
    change(grant=["root"])
    assert http(follower, "PUT", "/v2/keys/a?value=1", None, ann).status == 201
    change(revoke=["root"])
    assert http(follower, "PUT", "/v2/keys/a?value=2", None, ann).status == 401


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "request_body"),
    [
        ("kv/put", {"key": "YQ=="}),
        ("kv/deleterange", {"key": "YQ=="}),
        ("kv/txn", {"success": [{"request_put": {"key": "YQ=="}}]}),
        ("lease/grant", {"TTL": 60}),
        ("auth/role/add", {"name": "added"}),
    ],
)
def test_v3_rejects_the_token_of_a_former_password(lagging, path, request_body):
    leader, follower = lagging
    name = path.replace("/", "-")

    def as_root(*words):
        succeed(leader, "--user=root:pw", *words)

    def log_in(member, name):
        login = {"name": name, "password": "pw"}
        return http(member, "POST", "/v3/auth/authenticate", login).json()["token"]

    as_root("user", "add", f"{name}:pw")
    as_root("user", "grant-role", name, "root")
    root = log_in(leader, "root")
    token = log_in(follower, name)
    assert http(leader, "POST", "/v3/auth/role/add", {"name": name}, root).status == 200
    assert http(follower, "POST", f"/v3/{path}", request_body, token).status == 200  # still valid
    change = {"name": name, "password": "new"}
    assert http(leader, "POST", "/v3/auth/user/changepw", change, root).status == 200
    response = http(follower, "POST", f"/v3/{path}", request_body, token)
    assert "invalid auth token" in response.json().get("message", "")
    # The audit log has the outcome of a repeated write, and not its first attempt.
    audit_log = follower.directory.with_suffix(".audit")
    rejection = re.compile(f"{path.split('/', 1)[1].replace('/', '')}.*invalid auth token", re.I)
    wait_until(lambda: bool(rejection.search(audit_log.read_text())), DEADLINE_S, "the rejection")
    assert "revision of auth store" not in audit_log.read_text()

"""Authentication on one API protects the other."""

import subprocess
from collections.abc import Iterator
from urllib.parse import urlsplit

import grpc
import pytest

from etcdpy import Client
from etcdpy.pb import rpc_pb2
from tests.harness.auth_requests import FAST_HASHES, basic, etcdctl, http, succeed
from tests.harness.certificates import client_context
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.patient_etcdctl import PATIENT_FLAGS
from tests.harness.process import Kind, Member, wait_until
from tests.harness.proxy import GrpcProxy
from tests.harness.secure import Files, SecureMember

pytestmark = [
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]

LOG_LEVEL = ("PUT", "/config/local/log", {"Level": "INFO"})
NEEDS_V2_ROOT = "this request needs the root user of the v2 API"
NEEDS_V3_ROOT = "this request needs the root user of the v3 API"
UNUSED_URL = "http://127.0.0.1:1"


def members_of(member):
    return http(member, "GET", "/v2/members").json()["members"]


@pytest.fixture(scope="module")
def with_v3_auth(tmp_path_factory) -> Iterator[Member]:
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("v3"), *FAST_HASHES) as member:
        member.start()
        for arguments in ("user add root:three", "user add bob:bob", "auth enable"):
            succeed(member, *arguments.split())
        yield member


@pytest.fixture(scope="module")
def with_v2_auth(tmp_path_factory) -> Iterator[Member]:
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("v2"), *FAST_HASHES) as member:
        member.start()
        for arguments in ("user add root:two", "user add bob:bob", "auth enable"):
            succeed(member, *arguments.split(), api="2")
        yield member


def token_of(member, name, password):
    login = {"name": name, "password": password}
    return http(member, "POST", "/v3/auth/authenticate", login).json()["token"]


def test_v3_auth_guards_the_cluster_wide_routes_of_v2(with_v3_auth):
    member = with_v3_auth
    before = members_of(member)
    own = f"/v2/members/{before[0]['id']}"
    requests = [
        ("POST", "/v2/members", {"peerURLs": [UNUSED_URL]}),
        ("PUT", own, {"peerURLs": [UNUSED_URL]}),
        ("DELETE", own, None),
        ("PUT", "/v2/auth/users/root", {"user": "root", "password": "mine"}),
        ("PUT", "/v2/auth/roles/guest", {"role": "guest"}),
        ("GET", "/v2/auth/users", None),
        ("PUT", "/v2/auth/enable", None),
        LOG_LEVEL,
    ]
    others = ["", basic("bob:bob"), basic("root:wrong"), token_of(member, "bob", "bob"), "a.99999"]
    for request in requests:
        for authorization in others:
            response = http(member, *request, authorization)
            assert response.status == 401, (request, authorization)
            assert NEEDS_V3_ROOT in response.json()["message"]
    assert members_of(member) == before
    assert http(member, "GET", "/v2/auth/enable").json() == {"enabled": False}
    assert member.request("PUT", "/v2/keys/open", {"value": "1"}).status == 401


def test_v3_root_can_use_the_v2_routes_with_a_password_or_token(with_v3_auth):
    member = with_v3_auth
    own = f"/v2/members/{members_of(member)[0]['id']}"
    token = token_of(member, "root", "three")
    for authorization in (basic("root:three"), token, f"Bearer {token}"):
        assert http(member, *LOG_LEVEL, authorization).status == 204
        assert (
            http(member, "PUT", own, {"peerURLs": [member.peer_url]}, authorization).status == 204
        )


def test_v2_auth_guards_the_cluster_wide_methods_of_v3(with_v2_auth):
    member = with_v2_auth
    before = members_of(member)
    own = before[0]["id"]
    commands = [
        f"member add other --learner --peer-urls={UNUSED_URL}",
        f"member update {own} --peer-urls={UNUSED_URL}",
        f"member promote {own}",
        f"member remove {own}",
        f"move-leader {own}",
        "user add root:mine",
        "role add root",
        "auth enable",
        "put k v",
        "get k",
    ]
    attempts = [*commands, f"--user=bob:bob {commands[0]}", f"--user=root:wrong {commands[0]}"]
    for arguments in attempts:
        code, _, err = etcdctl(member, *arguments.split())
        assert (code, NEEDS_V2_ROOT in err) == (1, True), (arguments, err)
    for path, body in (
        ("/v3/maintenance/alarm", {"action": "ACTIVATE", "alarm": "CORRUPT", "memberID": 1}),
        ("/v3/maintenance/downgrade", {"version": "3.4"}),
        ("/v3/cluster/member/add", {"peerURLs": [UNUSED_URL]}),
    ):
        response = http(member, "POST", path, body)
        assert (response.status, NEEDS_V2_ROOT in response.json()["message"]) == (403, True)
    assert http(member, *LOG_LEVEL).status == 401
    assert members_of(member) == before
    for arguments in (
        "endpoint health",
        "member list",
        "alarm list",
        "auth status",
        "endpoint status",
    ):
        succeed(member, *arguments.split())


def test_v2_root_can_use_the_v3_methods_with_a_password(with_v2_auth):
    member = with_v2_auth
    root = "--user=root:two"
    added = succeed(member, root, "member", "add", "m", "--learner", f"--peer-urls={UNUSED_URL}")
    assert len(members_of(member)) == 2
    succeed(member, root, "member", "remove", added.split()[1])
    assert len(members_of(member)) == 1
    assert http(member, *LOG_LEVEL, basic("root:two")).status == 204
    assert http(member, "POST", "/v3/auth/user/list", {}, basic("root:two")).status == 200


@pytest.mark.needs("etcdctl")
def test_etcds_own_etcdctl_logs_in_as_v2s_root_and_checks_health_without_a_login(with_v2_auth):
    def theirs(*words):
        command = ["etcdctl", f"--endpoints={with_v2_auth.client_url}", *PATIENT_FLAGS["3"], *words]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    assert theirs("--user=root:two", "put", "theirs", "1").stdout == "OK\n"
    assert NEEDS_V2_ROOT in theirs("get", "theirs").stderr
    assert NEEDS_V2_ROOT in theirs("watch", "theirs").stderr
    assert theirs("endpoint", "health").returncode == 0


def test_a_client_follows_as_each_api_gets_authentication(tmp_path):
    with (
        Member(Kind.ETCDPY, tmp_path, *FAST_HASHES) as member,
        Client(member.start().client_url, user="root", password="pw") as client,
    ):
        first = client.put("k", "1").revision
        for arguments in ("user add root:pw", "auth enable"):
            succeed(member, *arguments.split(), api="2")
        with client.watch("k", start_revision=first) as watch:
            assert next(watch).value == b"1"
        with client.lock("lock"):
            client.put("k", "2")
        for arguments in ("user add root:pw", "auth enable"):
            succeed(member, "--user=root:pw", *arguments.split())
        assert client.get("k").value == b"2"


def test_the_grpc_proxy_does_not_give_others_what_it_has_cached_for_v2s_root(
    with_v2_auth, tmp_path
):
    request = rpc_pb2.RangeRequest(key=b"cached", serializable=True).SerializeToString()
    with (
        GrpcProxy(Kind.ETCDPY, tmp_path, [with_v2_auth]) as proxy,
        grpc.insecure_channel(urlsplit(proxy.start().client_url).netloc) as channel,
    ):
        read = channel.unary_unary("/etcdserverpb.KV/Range")
        for name in ("authorization", "v2-authorization"):
            read(request, metadata=[(name, basic("root:two"))], timeout=DEADLINE_S)
            with pytest.raises(grpc.RpcError, match=NEEDS_V2_ROOT):
                read(request, timeout=DEADLINE_S)


def test_without_a_quorum_the_health_check_fails_and_v2s_root_can_still_read(tmp_path):
    root = basic("root:pw")
    with Cluster(Kind.ETCDPY, tmp_path, 2, *FAST_HASHES) as cluster:
        member, other = cluster.start().members
        for arguments in ("user add root:pw", "auth enable"):
            succeed(member, *arguments.split(), api="2")
        other.kill()
        assert etcdctl(member, "--command-timeout=300ms", "endpoint", "health")[0] == 1
        stale_read = {"key": "YQ==", "serializable": True}
        assert http(member, "POST", "/v3/kv/range", stale_read, root).status == 200


def test_v3_root_enables_v2_auth_and_each_api_then_has_its_own_root(with_v3_auth):
    member = with_v3_auth
    for arguments in ("user add root:two", "auth enable"):
        succeed(member, "--username=root:three", *arguments.split(), api="2")
    try:
        revoke = ("role", "revoke", "guest", "--path", "/*", "--readwrite")
        succeed(member, "--username=root:two", *revoke, api="2")
        assert member.request("PUT", "/v2/keys/open", {"value": "2"}).status == 401
        assert http(member, "GET", "/v2/auth/users", None, basic("root:three")).status == 401
        assert etcdctl(member, "--user=root:two", "user", "list")[0] != 0
        succeed(member, "--user=root:three", "user", "list")
        logins = (basic("root:two"), basic("root:three"), basic("bob:bob"), "")
        assert [http(member, *LOG_LEVEL, one).status for one in logins] == [204, 204, 401, 401]
    finally:
        succeed(member, "--username=root:two", "auth", "disable", api="2")


def test_v2_root_enables_v3_auth(with_v2_auth):
    member = with_v2_auth
    for arguments in ("user add root:three", "auth enable"):
        succeed(member, "--user=root:two", *arguments.split())
    assert etcdctl(member, "get", "k")[0] != 0
    succeed(member, "--user=root:three", "auth", "disable")


@pytest.mark.slow
def test_a_client_certificate_identifies_root_in_both_directions(tmp_path):
    files = Files.make(tmp_path)
    pairs = {name: files.authority.issue(name, name) for name in ("root", "bob")}
    ca = files.authority.path

    def ctl(name, api, arguments):
        cert = pairs[name].cert
        key = pairs[name].key
        flags = {
            "2": (f"--ca-file={ca}", f"--cert-file={cert}", f"--key-file={key}"),
            "3": (f"--cacert={ca}", f"--cert={cert}", f"--key={key}"),
        }
        return etcdctl(member, *flags[api], *arguments.split(), api=api)

    tls = client_context(files.authority, pairs["root"])
    with SecureMember(Kind.ETCDPY, tmp_path, *files.flags(), *FAST_HASHES, tls=tls) as member:
        member.start()
        for first, second, rejection in (("3", "2", NEEDS_V3_ROOT), ("2", "3", NEEDS_V2_ROOT)):
            if first == "3":
                assert ctl("root", first, "user add root:pw")[0] == 0
            assert ctl("root", first, "auth enable")[0] == 0
            assert rejection in ctl("bob", second, "auth enable")[2]
            assert http(member, *LOG_LEVEL).status == 204
            if second == "2":
                assert ctl("root", second, "user add root:pw")[0] == 0
            assert ctl("root", second, "auth enable")[0] == 0
            for api in "23":
                assert ctl("root", api, "auth disable")[0] == 0


def test_the_log_has_no_fingerprint_of_a_token_that_holds_a_password(tmp_path):
    with Member(Kind.ETCDPY, tmp_path, *FAST_HASHES) as member:
        member.start()
        for arguments in ("user add root:two", "auth enable"):
            succeed(member, *arguments.split(), api="2")
        token = token_of(member, "root", "two")
        for path, body in (
            ("user/add", {"name": "root", "password": "three"}),
            ("user/grant", {"user": "root", "role": "root"}),
            ("enable", {}),
        ):
            assert http(member, "POST", f"/v3/auth/{path}", body, token).status == 200
        assert http(member, "POST", "/v3/kv/range", {"key": "YQ=="}, token).status == 401
        wait_until(lambda: "invalid auth token" in member.log_text(), DEADLINE_S, "it is logged")
        assert "fingerprint" not in member.log_text()

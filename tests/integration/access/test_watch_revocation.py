"""A watch ends when its client loses the permission or its password changes, and only then.

Each test writes `SECRET` after the change, and reads the watch to its end or to that value.
"""

import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from urllib.request import urlopen

import etcd
import pytest
from websockets.sync.client import connect

from etcdpy import Client, Error
from etcdpy.exceptions import PermissionDeniedError
from etcdpy.pb import election_pb2
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.auth_requests import FAST_HASHES, basic, http
from tests.harness.blocking_client import BlockingClient
from tests.harness.certificates import Authority, client_context
from tests.harness.cluster import Cluster
from tests.harness.commands import ETCDCTL
from tests.harness.deadlines import DEADLINE_S
from tests.harness.links import Cut, isolation
from tests.harness.metrics import raft_metric
from tests.harness.ports import free_port
from tests.harness.process import Kind, wait_until
from tests.harness.proxy import GrpcProxy, Proxy
from tests.harness.raw_http import Wire, read_all

pytest_plugins = ("tests.harness.plugin",)

SECRET = "secret"
ROOT = basic("root:pw")
ANN = basic("ann:pw")
BOB = basic("bob:pw")
V2_DENIED = b'"errorCode":110'
DENIED = "etcdserver: permission denied"
INVALID_TOKEN = "etcdserver: invalid auth token"
ANONYMOUS = "etcdserver: user name is empty"
WATCH = "/etcdserverpb.Watch/Watch"
V2_WATCHES = "etcd_debugging_store_watchers"
V3_WATCHES = "etcd_debugging_mvcc_watcher_total"
V2_FORMS = ("", "&stream=true", "&stream=true&recursive=true", "&heartbeat=30")


class Site:
    """A member on which ann and bob may read `/a` and `/b` in both APIs, each by their own role."""

    def __init__(self, member, stack):
        self.member = member
        self.stack = stack
        self._log_in()

    def _log_in(self):
        client = Client(self.member.client_url, user="root", password="pw")
        self.root = self.stack.enter_context(client)

    def v2(self, method, path, body=None):
        response = http(self.member, method, f"/v2/auth/{path}", body, ROOT)
        assert response.status in (200, 201), response

    def enable(self, *apis):
        for api in apis:
            if api == "v2":
                self.v2("PUT", "enable")
            else:
                self.root.auth.enable()
            self._log_in()

    def write(self, value=SECRET, key="/a"):
        """Write a key in both APIs."""
        response = http(self.member, "PUT", f"/v2/keys{key}?value={value}", None, ROOT)
        assert response.status in (200, 201), response
        self.root.put(key, value)

    def watch_v2(self, login="", form="&stream=true", server=None):
        wire = self.stack.enter_context(Wire((server or self.member).client_port))
        headers = {"Authorization": login} if login else {}
        wire.send("GET", f"/v2/keys/a?wait=true{form}", headers, None)
        assert wire.read_head().status == 200
        return wire

    def token(self, user):
        request = rpc.AuthenticateRequest(name=user, password="pw").SerializeToString()
        with BlockingClient([self.member.client_url]) as client:
            response = client.call("/etcdserverpb.Auth/Authenticate", request)
        return rpc.AuthenticateResponse.FromString(response.message).token

    def open(self, path, user="", server=None):
        client = self.stack.enter_context(BlockingClient([(server or self.member).client_url]))
        metadata = [(b"token", self.token(user).encode())] if user else []
        return client.open(path, metadata=metadata, timeout_s=DEADLINE_S)

    def watch_v3(self, user="", keys=(b"/a",), server=None):
        stream = self.open(WATCH, user, server)
        for key in keys:
            stream.send(rpc.WatchRequest(create_request={"key": key}).SerializeToString())
            assert not response_of(stream).canceled
        return stream

    def revoke_ann(self):
        self.v2("PUT", "users/ann", {"user": "ann", "revoke": ["ann"]})
        self.root.auth.revoke_role("ann", "ann")

    def set_anns_password(self, password="new"):
        self.v2("PUT", "users/ann", {"user": "ann", "password": password})
        self.root.auth.change_password("ann", password)

    def wait_for_watches(self, metric, count):
        def has_count():
            return f"\n{metric} {count}\n" in self.member.request("GET", "/metrics").body.decode()

        wait_until(has_count, DEADLINE_S, "the watches have begun")


def set_up(member, stack):
    site = Site(member, stack)
    root = site.root
    site.v2("PUT", "users/root", {"user": "root", "password": "pw"})
    root.auth.add_user("root", "pw")
    root.auth.grant_role("root", "root")
    for name in ("ann", "bob"):
        permissions = {"kv": {"read": ["/a*", "/b*"], "write": []}}
        site.v2("PUT", f"roles/{name}", {"role": name, "permissions": permissions})
        site.v2("PUT", f"users/{name}", {"user": name, "password": "pw", "roles": [name]})
        root.auth.add_role(name)
        root.auth.grant_permission(name, "read", "/a", prefix=True)
        root.auth.grant_permission(name, "read", "/b", prefix=True)
        root.auth.add_user(name, "pw")
        root.auth.grant_role(name, name)
    site.v2("PUT", "roles/guest", {"role": "guest", "permissions": {"kv": {"read": []}}})
    return site


@pytest.fixture
def open_site(launch_etcdpy):
    with ExitStack() as stack:
        yield set_up(launch_etcdpy().start(), stack)


@pytest.fixture
def site(open_site):
    open_site.enable("v3", "v2")
    return open_site


def response_of(stream):
    message = stream.receive()
    assert message is not None, stream.status
    return rpc.WatchResponse.FromString(message)


def assert_v2_denied(wire):
    """The error is the last line, and the response lacks its last chunk."""
    assert V2_DENIED in wire.read_chunk()
    assert wire.unread + read_all(wire.sock) == b""


def assert_v2_open(wire, value=SECRET):
    assert json.loads(wire.read_chunk())["node"]["value"] == value


def assert_v3_denied(stream, text=DENIED):
    assert stream.receive() is None
    assert text in stream.status.text


def assert_v3_open(stream, value=SECRET):
    assert [event.kv.value for event in response_of(stream).events] == [value.encode()]


@pytest.mark.parametrize("api", ["v2", "v3"])
def test_enabling_either_api_ends_the_anonymous_watches_of_both(open_site, api):
    wires = [open_site.watch_v2(form=form) for form in V2_FORMS]
    stream = open_site.watch_v3()
    open_site.enable(api)
    open_site.write()
    for wire in wires:
        assert_v2_denied(wire)
    assert_v3_denied(stream, ANONYMOUS if api == "v3" else "v2")


@pytest.mark.parametrize(("api", "login"), [("v2", ANN), ("v3", ROOT)])
def test_a_password_sent_before_enabling_is_checked_and_no_event_is_lost(open_site, api, login):
    right = [open_site.watch_v2(login, form) for form in V2_FORMS]
    wrong = [open_site.watch_v2(basic(f"{name}:wrong")) for name in ("ann", "root")]
    open_site.enable(api)
    open_site.write()
    for wire in right:
        assert_v2_open(wire)
    for wire in wrong:
        assert_v2_denied(wire)


V2_REVOCATIONS = {
    "role revoked": ("PUT", "users/ann", {"user": "ann", "revoke": ["ann"]}),
    "permission revoked": (
        "PUT",
        "roles/ann",
        {"role": "ann", "revoke": {"kv": {"read": ["/a*"]}}},
    ),
    "role deleted": ("DELETE", "roles/ann"),
    "user deleted": ("DELETE", "users/ann"),
}


@pytest.mark.slow
@pytest.mark.parametrize("change", V2_REVOCATIONS.values(), ids=V2_REVOCATIONS)
def test_a_revocation_ends_the_v2_watches_of_its_user(site, change):
    wires = [site.watch_v2(ANN, form) for form in V2_FORMS]
    other = site.watch_v2(BOB)
    site.v2(*change)
    site.write()
    for wire in wires:
        assert_v2_denied(wire)
    assert_v2_open(other)


V3_REVOCATIONS = {
    "role revoked": lambda auth: auth.revoke_role("ann", "ann"),
    "permission revoked": lambda auth: auth.revoke_permission("ann", "/a", prefix=True),
    "permission replaced": lambda auth: auth.grant_permission("ann", "write", "/a", prefix=True),
    "role deleted": lambda auth: auth.delete_role("ann"),
    "user deleted": lambda auth: auth.delete_user("ann"),
}


@pytest.mark.slow
@pytest.mark.parametrize("change", V3_REVOCATIONS.values(), ids=V3_REVOCATIONS)
def test_a_revocation_ends_the_v3_watches_of_its_user(site, change):
    stream = site.watch_v3("ann")
    other = site.watch_v3("bob")
    change(site.root.auth)
    site.write()
    assert_v3_denied(stream)
    assert_v3_open(other)


def test_a_revocation_of_many_watches_logs_one_line_for_each_api(site):
    """They are more than one loop iteration ends, so the write arrives while some are open."""
    count = 120
    wires = [site.watch_v2(ANN) for _ in range(count)]
    index = http(site.member, "GET", "/v2/keys/", None, ROOT).headers["x-etcd-index"]
    for _ in range(3):
        waiting = site.stack.enter_context(Wire(site.member.client_port))
        waiting.send("GET", f"/v2/keys/a?after={index}", {"Authorization": ANN}, None)
    site.wait_for_watches(V2_WATCHES, count + 3)
    stream = site.watch_v3("ann", [b"/a"] * count)
    site.revoke_ann()
    site.write()
    for wire in wires:
        assert_v2_denied(wire)
    assert waiting.read_head().status == 401
    assert_v3_denied(stream)
    lines = [line for line in site.member.log_text().splitlines() if " access" in line]
    assert [line.partition("auth: ")[2] for line in lines if "auth: " in line] == [
        f"ended v2 watches that lost their access: {count + 3}",
        f"ended v3 watches that lost their access: {count}",
    ]


def test_a_guest_watches_for_as_long_as_its_role_allows(site):
    site.v2("PUT", "roles/guest", {"role": "guest", "grant": {"kv": {"read": ["/a"]}}})
    wire = site.watch_v2()
    site.revoke_ann()
    site.write("public")
    assert_v2_open(wire, "public")
    site.v2("PUT", "roles/guest", {"role": "guest", "revoke": {"kv": {"read": ["/a"]}}})
    site.write()
    assert_v2_denied(wire)


def test_a_watch_outlasts_the_same_password_its_token_and_other_changes(site):
    wire = site.watch_v2(ANN)
    stream = site.watch_v3("ann")
    auth = site.root.auth
    site.set_anns_password("pw")  # which invalidates the token
    site.v2("PUT", "users/bob", {"user": "bob", "password": "new"})
    site.v2("PUT", "roles/ann", {"role": "ann", "revoke": {"kv": {"read": ["/b*"]}}})
    site.v2("DELETE", "users/bob")
    auth.change_password("bob", "new")
    auth.revoke_permission("ann", "/b", prefix=True)
    auth.delete_user("bob")
    site.write()
    assert_v2_open(wire)
    assert_v3_open(stream)


def test_a_watch_outlasts_the_auth_revision_of_its_signed_token(launch_etcdpy, tmp_path):
    key = tmp_path / "key"
    key.write_text("k" * 32)
    member = launch_etcdpy(f"--auth-token=jwt,priv-key={key},sign-method=HS256").start()
    with ExitStack() as stack:
        site = set_up(member, stack)
        site.enable("v3")
        stream = site.watch_v3("bob")
        site.revoke_ann()
        site.write()
        assert_v3_open(stream)


@pytest.mark.slow
@pytest.mark.parametrize("api", ["v2", "v3"])
def test_the_root_of_the_only_protected_api_watches_both_while_it_is_root(open_site, api):
    site = open_site
    site.v2("PUT", "users/ann", {"user": "ann", "grant": ["root"]})
    site.root.auth.grant_role("ann", "root")
    site.enable(api)
    wires = [site.watch_v2(login) for login in (ANN, site.token("ann"))]
    stream = site.watch_v3("ann")
    site.v2("PUT", "users/ann", {"user": "ann", "revoke": ["ann"]})
    site.set_anns_password("pw")
    site.root.auth.revoke_role("ann", "ann")
    site.write("public")
    for wire in wires:
        assert_v2_open(wire, "public")
    assert_v3_open(stream, "public")
    site.v2("PUT", "users/ann", {"user": "ann", "revoke": ["root"]})
    site.root.auth.revoke_role("ann", "root")
    site.write()
    for wire in wires:
        assert_v2_denied(wire)
    assert_v3_denied(stream, DENIED if api == "v3" else "v2")


@pytest.mark.slow
@pytest.mark.parametrize("is_proxied", [False, True])
def test_the_other_watches_of_a_stream_continue(site, tmp_path, is_proxied):
    server = site.member
    if is_proxied:
        server = site.stack.enter_context(GrpcProxy(Kind.ETCDPY, tmp_path / "p", [server])).start()
    stream = site.watch_v3("ann", (b"/b", b"/a"), server)
    site.wait_for_watches(V3_WATCHES, 2)
    site.root.auth.revoke_permission("ann", "/a", prefix=True)
    site.write()
    response = response_of(stream)
    assert (response.watch_id, response.canceled) == (1, True)
    assert response.cancel_reason == f"rpc error: code = PermissionDenied desc = {DENIED}"
    site.write("public", "/b")
    assert_v3_open(stream, "public")


def test_a_read_that_waits_is_rejected_without_a_change_of_its_key(site):
    site.write("public")
    index = http(site.member, "GET", "/v2/keys/a", None, ANN).index
    with Wire(site.member.client_port) as wire:
        wire.send("GET", f"/v2/raw/a?after={index}", {"Authorization": ANN}, None)
        site.wait_for_watches(V2_WATCHES, 1)
        site.revoke_ann()
        site.wait_for_watches(V2_WATCHES, 0)
        assert wire.read_head().status == 401


@pytest.mark.parametrize(
    ("change", "text"), [(Site.revoke_ann, DENIED), (Site.set_anns_password, INVALID_TOKEN)]
)
def test_the_gateway_and_an_observer_get_the_error(site, change, text):
    site.root.put("/a/leader", "public")
    observer = site.open("/v3electionpb.Election/Observe", "ann")
    observer.send(election_pb2.LeaderRequest(name=b"/a").SerializeToString(), is_last=True)
    assert observer.receive() is not None
    token = site.token("ann")
    create = json.dumps({"create_request": {"key": "L2E="}})
    wire = site.stack.enter_context(Wire(site.member.client_port))
    wire.send("POST", "/v3/watch", {"Authorization": token}, create)
    head = wire.read_head()
    url = f"ws://127.0.0.1:{site.member.client_port}/v3/watch"
    socket = site.stack.enter_context(connect(url, additional_headers={"Authorization": token}))
    socket.send(create)
    assert "created" in socket.recv(DEADLINE_S)
    site.wait_for_watches(V3_WATCHES, 3)
    change(site)
    site.write()
    site.root.put("/a/leader", SECRET)
    assert_v3_denied(observer, text)
    assert text in socket.recv(DEADLINE_S)
    _created, error = wire.read_body("POST", head).splitlines()
    assert text in json.loads(error)["error"]["message"]


def test_the_grpc_proxy_gives_nobody_the_events_of_another_user(site, tmp_path):
    proxy = site.stack.enter_context(GrpcProxy(Kind.ETCDPY, tmp_path / "p", [site.member])).start()
    first = site.watch_v3("bob", server=proxy)
    streams = [site.watch_v3("ann", server=proxy) for _ in range(2)]
    last = site.watch_v3("bob", server=proxy)
    site.write("public")
    for stream in (first, *streams, last):
        assert_v3_open(stream, "public")
    site.revoke_ann()
    site.write()
    for stream in streams:
        assert_v3_denied(stream)
    assert_v3_open(first)
    assert_v3_open(last)


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--proxy-coalesce",)])
def test_the_v2_proxy_passes_the_error_on(site, tmp_path, options):
    proxy = Proxy(Kind.ETCDPY, tmp_path / "p", [site.member], *options)
    site.stack.enter_context(proxy).start()
    wires = [site.watch_v2(ANN, form, proxy) for form in V2_FORMS]
    other = site.watch_v2(BOB, server=proxy)
    site.revoke_ann()
    site.write()
    for wire in wires:
        assert_v2_denied(wire)
    assert_v2_open(other)


@pytest.mark.slow
@pytest.mark.parametrize("way", ["log", "snapshot"])
@pytest.mark.parametrize("apis", [("v2",), ("v3",), ("v3", "v2")], ids="+".join)
def test_a_member_that_catches_up_passes_on_nothing_after_the_change(tmp_path, way, apis):
    """The member gets the change and the value in one batch of entries, or in one snapshot."""
    options = ("--snapshot-count=20", "--experimental-snapshot-catchup-entries=2")
    cluster = Cluster(Kind.ETCDPY, tmp_path, 3, *(options * (way == "snapshot")), links=True)
    with cluster, ExitStack() as stack:
        leader = cluster.start().leader()
        member, other = cluster.followers()
        site = set_up(leader, stack)
        user = "ann" if len(apis) == 2 else ""
        if user:
            site.enable(*apis)
        http(member, "GET", "/v2/keys/?quorum=true", None, ROOT)
        wire = site.watch_v2(ANN if user else "", "", member)
        stream = site.watch_v3(user, server=member)
        cluster.links.cut(isolation(member.name, (leader.name, other.name)), Cut.RESET)
        if user:
            site.revoke_ann()
        else:
            site.enable(*apis)
        site.write()
        written = raft_metric(leader, "log_last_index")

        def is_compacted():
            site.write("filler", "/filler")
            return raft_metric(leader, "log_first_index") > written

        if way == "snapshot":
            wait_until(is_compacted, DEADLINE_S, "the log is compacted")
        cluster.links.heal()
        assert_v2_denied(wire)
        assert_v3_denied(stream, "etcdserver: ")
        if way == "snapshot":
            member.wait_for_log("finished applying incoming snapshot")


# Passwords


@pytest.mark.slow
@pytest.mark.parametrize("apis", [("v2",), ("v3",), ("v3", "v2")], ids="+".join)
def test_a_new_password_ends_the_watches_of_the_old_one_on_every_path(open_site, tmp_path, apis):
    site = open_site
    for name in ("ann", "bob"):  # an API without authentication serves only the other's root users
        site.v2("PUT", f"users/{name}", {"user": name, "grant": ["root"]})
        site.root.auth.grant_role(name, "root")
    site.enable(*apis)
    member = site.member
    proxies = (
        Proxy(Kind.ETCDPY, tmp_path / "plain", [member]),
        Proxy(Kind.ETCDPY, tmp_path / "coalescing", [member], "--proxy-coalesce"),
        GrpcProxy(Kind.ETCDPY, tmp_path / "grpc", [member]),
    )
    *v2_proxies, grpc_proxy = [site.stack.enter_context(proxy).start() for proxy in proxies]
    v2_servers = (member, *v2_proxies)
    v3_servers = (member, grpc_proxy)
    wires = [site.watch_v2(ANN, form, server) for server in v2_servers for form in V2_FORMS]
    if len(apis) == 1:
        wires.append(site.watch_v2(site.token("ann")))
    streams = [site.watch_v3("ann", server=server) for server in v3_servers]
    other_wires = [site.watch_v2(BOB, server=server) for server in v2_servers]
    other_streams = [site.watch_v3("bob", server=server) for server in v3_servers]
    site.wait_for_watches(V3_WATCHES, 4)
    site.set_anns_password()
    site.write()
    for wire in wires:
        assert_v2_denied(wire)
    for stream in streams:
        assert_v3_denied(stream, INVALID_TOKEN if "v3" in apis else "v2")
    for wire in other_wires:
        assert_v2_open(wire)
    for stream in other_streams:
        assert_v3_open(stream)


@pytest.mark.slow
@pytest.mark.real_hashes  # so that the two APIs have different costs
@pytest.mark.parametrize("api", ["v2", "v3"])
@pytest.mark.parametrize("tokens", ["simple", "jwt,priv-key={secret},sign-method=HS256"])
def test_only_another_root_password_ends_roots_watches(launch_etcdpy, tmp_path, api, tokens):
    secret = tmp_path / "secret"
    secret.write_text("k" * 32)
    (tmp_path / "password").write_text("pw")
    flag = f"--root-password-file={tmp_path / 'password'}"
    token_flag = f"--auth-token={tokens.format(secret=secret)}"
    member = launch_etcdpy(token_flag, flag, *FAST_HASHES).start()
    with ExitStack() as stack:
        site = Site(member, stack)

        def set_password(password):
            if api == "v2":
                site.v2("PUT", "users/root", {"user": "root", "password": password})
            else:
                site.root.auth.change_password("root", password)

        wire = site.watch_v2(ROOT)
        stream = site.watch_v3("root")
        set_password("pw")
        site.write("public")
        assert_v2_open(wire, "public")
        assert_v3_open(stream, "public")
        set_password("new")
        assert_v2_denied(wire)
        assert_v3_denied(stream, INVALID_TOKEN)


@pytest.mark.slow
@pytest.mark.parametrize("apis", [("v2",), ("v3",), ("v3", "v2")], ids="+".join)
def test_a_new_password_spares_a_login_by_certificate(launch_etcdpy, tmp_path, apis):
    authority = Authority(tmp_path)
    tls_port = free_port()
    tls_url = f"https://127.0.0.1:{tls_port}"
    member = launch_etcdpy(*authority.issue("server").flags())
    member.options += (
        f"--trusted-ca-file={authority.path}",
        "--client-cert-auth",
        f"--listen-client-urls={member.client_url},{tls_url}",
    )
    pair = authority.issue("ann", "ann")
    with ExitStack() as stack:
        site = set_up(member.start(), stack)
        site.v2("PUT", "users/ann", {"user": "ann", "grant": ["root"]})
        site.root.auth.grant_role("ann", "root")
        site.enable(*apis)
        ann = Client(tls_url, ca_file=authority.path, cert_file=pair.cert, key_file=pair.key)
        watch = stack.enter_context(stack.enter_context(ann).watch("/a"))
        url = f"{tls_url}/v2/keys/a?wait=true"
        context = client_context(authority, pair)
        poll = stack.enter_context(urlopen(url, timeout=DEADLINE_S, context=context))
        site.set_anns_password()
        site.write()
        assert json.load(poll)["node"]["value"] == SECRET
        assert next(iter(watch)).value == SECRET.encode()
        assert "lost their access" not in member.log_text()


# Real clients


def test_the_python_client_raises_the_error(site):
    with Client(site.member.client_url, user="ann", password="pw") as ann, ann.watch("/a") as watch:
        site.revoke_ann()
        site.write()
        with pytest.raises(PermissionDeniedError):
            watch.poll(DEADLINE_S)


def test_the_python_client_raises_an_error_after_a_new_password(site):
    with Client(site.member.client_url, user="ann", password="pw") as ann, ann.watch("/a") as watch:
        site.set_anns_password()
        site.write()
        with pytest.raises(Error, match="invalid user ID or password"):
            watch.poll(DEADLINE_S)


def test_the_python_client_logs_in_when_authentication_is_enabled(open_site):
    url = open_site.member.client_url
    with Client(url, user="ann", password="pw") as ann, ann.watch("/a") as watch:
        open_site.enable("v3")
        open_site.write()
        assert next(iter(watch)).value == SECRET.encode()


def test_python_etcd_raises_an_error(site):
    client = etcd.Client(port=site.member.client_port, username="ann", password="pw")
    site.stack.callback(client.http.clear)
    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(next, client.eternal_watch("/a"))
        site.wait_for_watches(V2_WATCHES, 1)
        site.revoke_ann()
        site.write()
        with pytest.raises(etcd.EtcdConnectionFailed):
            result.result(DEADLINE_S)


@pytest.mark.slow
@pytest.mark.parametrize(
    "command", [ETCDCTL, pytest.param(("etcdctl",), marks=pytest.mark.needs("etcdctl"))]
)
@pytest.mark.parametrize(
    ("api", "words", "error"),
    [
        ("2", "-u ann:pw watch --forever /a", "Insufficient credentials"),
        ("3", "--user ann:pw watch /a", DENIED),
    ],
    ids=["v2", "v3"],
)
def test_etcdctl_fails_with_the_error(site, command, api, words, error):
    process = subprocess.Popen(
        [*command, f"--endpoints={site.member.client_url}", *words.split()],
        env={**os.environ, "ETCDCTL_API": api},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    site.stack.enter_context(process)
    site.stack.callback(process.kill)
    site.wait_for_watches(V2_WATCHES if api == "2" else V3_WATCHES, 1)
    site.revoke_ann()
    site.write()
    out, err = process.communicate(timeout=DEADLINE_S)
    assert process.returncode > 0
    assert out == ""
    assert error in err

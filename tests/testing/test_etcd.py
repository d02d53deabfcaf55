"""The `etcd` fixture and `Etcd`: an empty server, with TLS, users and a clock on request."""

import asyncio
import json
import ssl
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest

import etcdpy
from etcdpy.testing import Etcd
from tests.harness.auth_requests import basic
from tests.harness.client import Connection
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until


def v2(etcd: Etcd, method: str, path: str, **options: object) -> dict:
    request = Request(f"{etcd.client_url}/v2/keys{path}", method=method)
    try:
        response = urlopen(request, timeout=DEADLINE_S, **options)
    except HTTPError as error:
        response = error
    with response:
        return json.load(response)


@pytest.mark.parametrize("_", range(2))
def test_each_test_starts_empty(etcd: Etcd, _: int) -> None:
    client = etcd.client
    listing = client.get_prefix("")
    assert (list(listing), listing.revision) == ([], 1)
    assert (client.auth.list_users(), client.auth.list_roles()) == ([], [])
    assert client.list_leases() == []
    assert "nodes" not in v2(etcd, "GET", "/")["node"]

    v2(etcd, "PUT", "/a?value=1")
    client.compact(client.put("/a", "1", lease=client.lease(60)).revision)
    client.lock("held").acquire()
    client.auth.add_user("root", "secret")
    client.auth.add_role("root")
    client.auth.grant_role("root", "root")
    client.auth.enable()


def test_a_server_starts_empty_beside_the_backup_of_an_earlier_one(tmp_path: Path) -> None:
    with Etcd(backup_url=tmp_path) as etcd:
        etcd.client.put("/a", "1")
        wait_until(lambda: any(tmp_path.glob("*/checkpoints/*")), DEADLINE_S, "a backup")
    with Etcd(backup_url=tmp_path) as etcd:
        assert etcd.client.get("/a") is None


def test_the_address_is_available_in_parts(etcd: Etcd) -> None:
    assert etcd.client_url == f"http://{etcd.host}:{etcd.port}"
    assert repr(etcd) == f"<Etcd {etcd.client_url}>"
    assert (etcd.ca_file, etcd.cert_file, etcd.key_file) == (None, None, None)


def test_advance_expires_only_what_is_due_in_both_apis(etcd: Etcd) -> None:
    for ttl in (1000, 3000):
        etcd.client.put(f"/{ttl}", "", lease=etcd.client.lease(ttl, keep_alive=False))
        v2(etcd, "PUT", f"/{ttl}?value=1&ttl={ttl}")
    for seconds, left in ((500, ["/1000", "/3000"]), (500, ["/3000"]), (2000, [])):
        etcd.advance(seconds)
        assert [kv.key.decode() for kv in etcd.client.get_prefix("")] == left
        assert sorted(node["key"] for node in v2(etcd, "GET", "/")["node"].get("nodes", [])) == left


def test_advance_is_no_outage_for_a_renewed_v2_key(etcd: Etcd) -> None:
    v2(etcd, "PUT", "/short?ttl=1")
    v2(etcd, "PUT", "/a?ttl=100")
    wait_until(lambda: "errorCode" in v2(etcd, "GET", "/short"), DEADLINE_S, "SYNCs are applied")
    v2(etcd, "PUT", "/a?ttl=100&refresh=true")
    etcd.advance(101)
    assert "nodes" not in v2(etcd, "GET", "/")["node"]


def test_advance_expires_a_lease_that_is_kept_alive_and_its_client_knows(etcd: Etcd) -> None:
    short = etcd.client.lock("a", ttl=1000)
    long = etcd.connect().lock("b", ttl=9000)
    short.acquire()
    long.acquire()
    etcd.advance(1000)
    assert (short.is_lost, long.is_lost) == (True, False)
    assert etcd.connect().lock("a").acquire(blocking=False)


def test_an_async_client_also_learns_of_the_expiry(etcd: Etcd) -> None:
    async def main() -> None:
        async with etcd.connect_async() as client:
            lease = await client.lease(1000)
            etcd.advance(1000)
            assert lease.is_lost
            lease = await client.lease(1000)
            waiting = asyncio.create_task(lease.wait_lost())
            await asyncio.to_thread(etcd.advance, 1000)
            assert await asyncio.wait_for(waiting, DEADLINE_S)

    asyncio.run(main())


@pytest.mark.etcd(max_txn_ops=1)
class TestMarkers:
    def test_a_class_marker_applies(self, etcd: Etcd) -> None:
        with pytest.raises(etcdpy.RequestError, match="too many operations"):
            etcd.client.txn(success=[etcdpy.Get("a"), etcdpy.Get("b")])

    @pytest.mark.etcd(max_txn_ops=2, size=5)
    def test_the_closest_marker_wins(self, etcd: Etcd) -> None:
        assert etcd.client.txn(success=[etcdpy.Get("a"), etcdpy.Get("b")])

    @pytest.mark.parametrize("_", [pytest.param(0, marks=pytest.mark.etcd(max_txn_ops=2))])
    def test_a_parameter_can_have_a_marker(self, etcd: Etcd, _: int) -> None:
        assert etcd.client.txn(success=[etcdpy.Get("a"), etcdpy.Get("b")])


@pytest.mark.etcd(tls=True)
def test_tls_satisfies_a_strict_client(etcd: Etcd) -> None:
    assert etcd.client_url.startswith("https://")
    assert etcd.cert_file is None
    etcd.client.put("/a", "1")
    context = ssl.create_default_context(cafile=etcd.ca_file)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    assert v2(etcd, "GET", "/", context=context)["action"] == "get"


@pytest.mark.etcd(client_certs=True, users={})
def test_client_certificates_are_required_and_name_root(etcd: Etcd) -> None:
    files = {"ca_file": etcd.ca_file, "cert_file": etcd.cert_file, "key_file": etcd.key_file}
    with etcdpy.Client(etcd.client_url, **files) as client:
        assert client.auth.list_users() == ["root"]
    with pytest.raises(OSError):  # noqa: PT011 - an alert or a reset, whichever arrives first
        v2(etcd, "GET", "/", context=ssl.create_default_context(cafile=etcd.ca_file))


@pytest.mark.etcd(users={"alice": "a", "bob": "b"}, permissions={"bob": {"/app/": "read"}})
def test_users_have_their_permissions(etcd: Etcd) -> None:
    assert etcd.client.auth.list_users() == ["alice", "bob", "root"]
    etcd.connect(user="alice").put("/app/a", "1")
    bob = etcd.connect(user="bob")
    assert bob.get("/app/a").value == b"1"
    for call in (lambda: bob.put("/app/a", "2"), lambda: bob.get("/other")):
        with pytest.raises(etcdpy.PermissionDeniedError):
            call()
    with pytest.raises(etcdpy.AuthenticationError):
        etcd.connect(user="alice", password="wrong").get("/app/a")
    with pytest.raises(ValueError, match="'eve' is not in users"):
        etcd.connect(user="eve")


def test_users_have_the_same_passwords_and_permissions_in_v2() -> None:
    users = {"guest": "visitor", "bob": "secret"}
    with Etcd(users=users, permissions={"bob": {"/app/": "read", "a/": "write"}}) as etcd:
        for login, method, key, status in (
            ("guest:visitor", "PUT", "/app/a", 201),
            ("guest:wrong", "GET", "/app/a", 401),
            ("", "GET", "/app/a", 401),
            ("root:root", "GET", "/app/a", 200),
            ("bob:secret", "GET", "/app/a", 200),
            ("bob:secret", "PUT", "/app/a", 401),
            ("bob:secret", "GET", "/other", 401),
            ("bob:secret", "PUT", "/a/b", 201),
        ):
            headers = {"Authorization": basic(login)} if login else {}
            with Connection(etcd.client_url) as connection:
                response = connection.request(method, f"/v2/keys{key}", None, headers)
            assert response.status == status, (login, method, key)


def test_no_two_users_share_a_v2_role() -> None:
    users = {"guest": "secret", "guest-user": "secret"}
    with Etcd(users=users, permissions={"guest": {"/app/": "read"}}) as etcd:
        for name, status in (("guest", 401), ("guest-user", 201)):
            headers = {"Authorization": basic(f"{name}:secret")}
            with Connection(etcd.client_url) as connection:
                response = connection.request("PUT", "/v2/keys/app/a", None, headers)
            assert response.status == status, name


@pytest.mark.parametrize(
    ("options", "status"),
    [
        ({"permissions": {"bob": {b"/app/": "write", b"\xff": "read"}}}, 201),
        ({"host_whitelist": "etcd.example"}, 201),
        ({"enable_v2": None}, 201),
        ({"enable_v2": "false"}, 404),
    ],
)
def test_whatever_v3_accepts_is_no_obstacle_to_the_v2_users(options: dict, status: int) -> None:
    with Etcd(users={"bob": "secret", "..": "secret"}, **options) as etcd:
        etcd.connect(user="bob").put("/app/a", "1")
        request = Request(f"{etcd.client_url}/v2/keys/app/a?value=1", method="PUT")
        request.add_header("Authorization", basic("bob:secret"))
        request.add_header("Host", "etcd.example")
        try:
            response = urlopen(request, timeout=DEADLINE_S)
        except HTTPError as error:
            response = error
        with response:
            assert response.status == status


@pytest.mark.parametrize(
    ("options", "error", "text"),
    [
        ({"tls": "yes"}, TypeError, "True or False"),
        ({"cert_file": "a.pem"}, ValueError, "tls=True"),
        ({"data_dir": "data"}, ValueError, "starts empty"),
        ({"users": ["alice"]}, TypeError, "names to passwords"),
        ({"permissions": {"a": {}}}, ValueError, "not in users"),
        ({"users": {"a": "a"}, "permissions": {"a": {"/": "all"}}}, ValueError, "readwrite"),
        ({"max_txn_op": 1}, etcdpy.ConfigError, "did you mean 'max_txn_ops'"),
    ],
)
def test_wrong_options_say_what_to_do(options: dict, error: type, text: str) -> None:
    with pytest.raises(error, match=text):
        Etcd(**options).start()


def test_the_clock_cannot_be_advanced_until_it_overflows(etcd: Etcd) -> None:
    etcd.advance(3e9)
    with pytest.raises(ValueError, match="100 years"):
        etcd.advance(3e9)


def test_it_is_usable_only_between_start_and_stop() -> None:
    etcd = Etcd(tls=True)
    with pytest.raises(RuntimeError, match="call start"):
        etcd.connect()
    with etcd:
        client = etcd.client
        ca_file = Path(etcd.ca_file)
        with pytest.raises(ValueError, match="not negative"):
            etcd.advance(-1)
    etcd.stop()
    assert not ca_file.parent.exists()
    with pytest.raises(etcdpy.ClientClosedError):
        client.get("/a")
    with pytest.raises(RuntimeError, match="create a new one"):
        etcd.start()

"""Where a client gets its endpoints: the environment and the member list."""

import asyncio
import gc
import os
import threading

import pytest

import etcdpy
from etcdpy.client.endpoint_sync import usable_urls
from etcdpy.client.environment import arguments_from_env
from etcdpy.http.grpc.endpoints import Endpoint
from etcdpy.pb.messages.cluster import Member
from tests.cli.etcdctl.in_process import run
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until


@pytest.fixture
def set_env(monkeypatch):
    for name in [name for name in os.environ if name.startswith("ETCDCTL_")]:
        monkeypatch.delenv(name)

    def set_env(**variables):
        for name, value in variables.items():
            monkeypatch.setenv(f"ETCDCTL_{name}", value)

    return set_env


def test_only_from_env_reads_the_environment(server, set_env):
    set_env(ENDPOINTS=server.client_url)

    async def main():
        async with etcdpy.AsyncClient.from_env() as client:
            return await client.get("from_env")

    with etcdpy.Client.from_env() as client:
        assert client.put("from_env", "1").revision == asyncio.run(main()).mod_revision
    set_env(CACERT="missing", USER="no-password")
    for kind_of_client in (etcdpy.Client, etcdpy.AsyncClient):  # neither connects yet
        assert kind_of_client().endpoints == ("http://127.0.0.1:2379",)


@pytest.mark.filterwarnings("ignore::ResourceWarning")
@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize(
    "form",
    [":{}", "http://:{}", "http://127.0.0.1:{}/v3", "http://u:p@127.0.0.1:{}", "no-port, :{},"],
)
def test_from_env_accepts_the_endpoints_that_etcdctl_accepts(server, set_env, form):
    endpoints = form.format(Endpoint.parse(server.client_url).port)
    assert run(["put", "form", form], {"ETCDCTL_ENDPOINTS": endpoints}, b"", "/")[0] == 0
    gc.collect()  # closes the socket, which etcdctl leaves open
    set_env(ENDPOINTS=endpoints)
    with etcdpy.Client.from_env() as client:
        assert client.get("form").value == form.encode()


def test_from_env_names_an_endpoint_if_none_is_usable(set_env):
    set_env(ENDPOINTS="no-port")
    with pytest.raises(ValueError, match="invalid endpoint 'no-port'"):
        etcdpy.Client.from_env()


@pytest.mark.parametrize(
    ("variables", "options", "expected"),
    [
        ({"ENDPOINTS": "", "USER": "", "PASSWORD": "p"}, {}, {"endpoints": ["127.0.0.1:2379"]}),
        ({"USER": "u:p:q"}, {}, {"user": "u", "password": "p:q"}),
        ({"USER": "u:v", "PASSWORD": "p"}, {}, {"user": "u:v", "password": "p"}),
        ({"USER": "u"}, {"password": "p"}, {"user": "u", "password": "p"}),
        ({"USER": "u:p"}, {"user": None}, {"user": None, "password": None}),
        ({"PASSWORD": "p"}, {"user": "u"}, {"user": "u", "password": "p"}),
        ({"CERT": "c", "KEY": "k"}, {}, {"ca_file": None, "cert_file": "c", "key_file": "k"}),
        ({"CACERT": "a"}, {"ssl_context": "own"}, {"ca_file": None, "ssl_context": "own"}),
        ({"COMMAND_TIMEOUT": "1m500ms"}, {}, {"timeout": 60.5}),
        (
            {"COMMAND_TIMEOUT": "x", "CONTEXT": "c"},
            {"timeout": 1, "endpoints": "e"},
            {"timeout": 1},
        ),
        ({"ENDPOINTS": "a:1", "INSECURE_TRANSPORT": "0"}, {}, {"endpoints": ["https://a:1"]}),
        ({"ENDPOINTS": "unix:s", "INSECURE_TRANSPORT": "0"}, {}, {"endpoints": ["unix:s"]}),
    ],
)
def test_the_variables_mean_what_they_mean_to_etcdctl(set_env, variables, options, expected):
    set_env(**variables)
    arguments = arguments_from_env(options)
    assert {name: arguments.get(name) for name in expected} == expected


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("USER", "u"),
        ("COMMAND_TIMEOUT", "5"),
        ("COMMAND_TIMEOUT", "0s"),
        ("INSECURE_TRANSPORT", "no"),
        ("INSECURE_SKIP_TLS_VERIFY", "true"),
        ("DISCOVERY_SRV", "example.invalid"),
        ("AUTH_JWT_TOKEN", "token"),
        ("CONTEXT", "prod"),
    ],
)
def test_an_unusable_variable_is_named(set_env, name, value):
    set_env(**{name: value})
    with pytest.raises(ValueError, match=f"^ETCDCTL_{name} "):
        etcdpy.Client.from_env()


@pytest.mark.parametrize("interval", [0, -1, float("nan"), "5", True])
def test_an_invalid_sync_interval_is_rejected(connect, interval):
    with pytest.raises((TypeError, ValueError), match="auto_sync_interval"):
        connect(auto_sync_interval=interval)


def test_a_sync_skips_urls_that_the_client_must_not_or_cannot_use():
    urls = ("https://a:1", "http://a:2", "https://localhost:1", "https://0.0.0.0:1", "ftp://a:3")
    members = [Member(clientURLs=urls), Member(clientURLs=["https://b:1"], isLearner=True)]
    assert usable_urls(members, [Endpoint.parse("https://c:1")], False) == ["https://a:1"]
    assert usable_urls(members, [Endpoint.parse("http://c:1")], False) == ["http://a:2"]
    assert "https://localhost:1" in usable_urls(members, [Endpoint.parse("https://[::1]:1")], True)


def test_a_sync_does_not_disturb_a_watch(server, connect, prefix):
    client = connect(server.client_url.removeprefix("http://"))
    with client.watch(prefix) as watch:
        assert client.sync_endpoints() == client.endpoints == (server.client_url,)
        assert client.put(prefix, "1").revision == watch.poll(DEADLINE_S).revision


def test_the_background_sync_starts_with_the_first_call_and_ends_with_the_client(server, connect):
    client = connect(server.client_url.removeprefix("http://"), auto_sync_interval=3600)
    client.get("a")
    wait_until(lambda: client.endpoints == (server.client_url,), DEADLINE_S, "the sync")
    client.close()
    wait_until(
        lambda: all(one.name != "etcdpy endpoints" for one in threading.enumerate()),
        DEADLINE_S,
        "the end of the thread",
    )


def test_the_background_sync_continues_after_an_unexpected_error(server, connect, monkeypatch):
    def fail_once(*_):
        monkeypatch.setattr("etcdpy.client.endpoint_sync.usable_urls", usable_urls)
        raise MemoryError

    monkeypatch.setattr("etcdpy.client.endpoint_sync.usable_urls", fail_once)
    client = connect(server.client_url.removeprefix("http://"), auto_sync_interval=0.01)
    client.get("a")
    wait_until(lambda: client.endpoints == (server.client_url,), DEADLINE_S, "the sync")


@pytest.mark.soak
def test_a_client_outlives_the_only_member_that_it_was_given(kind, connect, tmp_path):
    with Cluster(kind, tmp_path, 3, "--strict-reconfig-check=false").start() as cluster:
        leader = cluster.leader()
        (first, other) = cluster.followers()
        client = connect(first.client_url, auto_sync_interval=0.05, timeout=DEADLINE_S)
        with client.watch("a") as watch:
            wait_until(lambda: len(client.endpoints) == 3, DEADLINE_S, "the first sync")
            admin = connect(leader.client_url)
            first.kill()
            admin.members.remove(
                next(one for one in admin.members.list() if one.name == first.name)
            )
            rest = {leader.client_url, other.client_url}
            wait_until(lambda: set(client.endpoints) == rest, DEADLINE_S, "the removal")
            assert client.put("a", "1").revision == watch.poll(DEADLINE_S).revision

"""`/v2/raw` and `after` at a real member, over HTTP/2 with mutual TLS."""

import random

import pytest

from tests.harness.deadlines import DEADLINE_S
from tests.harness.http2 import Http2Client
from tests.harness.process import Kind, wait_until
from tests.harness.secure import Files, SecureMember

BINARY = {"content-type": "application/octet-stream"}


@pytest.fixture(scope="module")
def secure(tmp_path_factory):
    directory = tmp_path_factory.mktemp("http2")
    files = Files.make(directory / "certificates")
    with SecureMember(Kind.ETCDPY, directory, *files.flags(), tls=files.context()) as member:
        yield member.start(), files


@pytest.fixture
def client(secure):
    member, files = secure
    with Http2Client(member.client_port, files.context()) as client:
        yield client


def put(client, key, value):
    return int(client.request("PUT", f"/v2/raw/{key}", value, BINARY).headers["x-etcd-index"])


def await_waits(client, count):
    def is_reached():
        return client.request("GET", "/v2/stats/store").json()["watchers"] == count

    wait_until(is_reached, DEADLINE_S, f"{count} waits")


@pytest.mark.parametrize("size", [0, 256, 700_000])
@pytest.mark.parametrize("has_length", [True, False])
def test_a_binary_value_is_stored_and_returned(client, size, has_length):
    value = random.Random(size).randbytes(size)
    length = {"content-length": str(size)} if has_length else {}
    put(client, "binary", b"old")
    written = client.open("PUT", "/v2/raw/binary?ttl=900", BINARY | length, is_last=False)
    client.send(written, value)
    index = client.finish(written).headers["x-etcd-modified-index"]
    for method, body in (("GET", value), ("HEAD", b"")):
        found = client.request(method, "/v2/raw/binary")
        assert (found.status, found.body, found.is_ended) == (200, body, True)
        assert found.headers["content-length"] == str(size)
        assert found.headers["x-etcd-modified-index"] == index
        assert found.headers["content-security-policy"] == "sandbox"
        assert "x-etcd-ttl" in found.headers


def test_a_missing_or_cancelled_body_stores_nothing(client):
    index = put(client, "kept", b"old")
    assert client.request("PUT", "/v2/raw/kept").json()["errorCode"] == 210
    empty = client.open("PUT", "/v2/raw/kept", is_last=False)
    client.send(empty, b"")
    assert client.finish(empty).json()["errorCode"] == 210
    for length in ({}, {"content-length": "9"}):
        cancelled = client.open("PUT", "/v2/raw/kept", BINARY | length, is_last=False)
        client.send(cancelled, b"part", is_last=False)
        client.sync()
        client.cancel(cancelled)
    assert put(client, "later", b"x") == index + 1
    assert client.request("GET", "/v2/raw/kept").body == b"old"


@pytest.mark.parametrize("size", [1, 200_000], ids=["short", "long"])
def test_waits_share_a_connection_with_the_write_that_ends_them(client, size):
    value = b"v" * size
    put(client, f"{size}/a", value)
    index = put(client, f"{size}/b", value)
    paths = (f"raw/{size}/", f"raw/{size}/", f"raw/{size}/", f"keys/{size}", "raw/quiet")
    left, stalled, raw, json, quiet = (client.open("GET", f"/v2/{p}?after={index}") for p in paths)
    stalled.is_reading = False
    await_waits(client, 5)
    client.cancel(left)
    await_waits(client, 4)
    index = put(client, f"{size}/c", b"\xff")
    assert client.finish(raw).body == b"a=%b\nb=%b\nc=\xff\n" % (value, value)
    assert raw.headers["x-etcd-index"] == str(index)
    assert len(client.finish(json).json()["node"]["nodes"]) == 3
    await_waits(client, 1)
    assert not quiet.headers


def test_a_closed_connection_ends_its_waits(secure, client):
    member, files = secure
    await_waits(client, 0)
    with Http2Client(member.client_port, files.context()) as leaving:
        leaving.open("GET", f"/v2/raw/quiet?after={put(client, 'other', b'x')}")
        await_waits(client, 1)
    await_waits(client, 0)

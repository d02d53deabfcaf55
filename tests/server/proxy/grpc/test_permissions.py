"""What clients share in the proxy never gives one of them the permissions of another."""

import pytest

from etcdpy.http.grpc.client import Stream
from etcdpy.http.http2.hpack import Field
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.proxy.grpc import cache
from tests.server.proxy.grpc.keep_alive import KEEP_ALIVE, renewal_of
from tests.server.proxy.grpc.proxied import Proxied, Watching, run, until

ANONYMOUS = "etcdserver: user name is empty"
DENIED = "etcdserver: permission denied"
INVALID = "etcdserver: invalid auth token"
CACHEABLE = rpc.RangeRequest(key=b"secret", serializable=True).SerializeToString()


async def prepare() -> tuple[Proxied, Field, Field]:
    """Return a proxy and the tokens of root and of a user without permissions.

    Lease 7 has the key `secret`; leases 8 and 9 have no keys.
    """
    proxied = Proxied()
    for lease in (7, 8, 9):
        grant = rpc.LeaseGrantRequest(TTL=60, ID=lease)
        await proxied.call("Lease/LeaseGrant", grant, rpc.LeaseGrantResponse)
    await proxied.put(b"secret", lease=7)
    tokens = await proxied.enable_auth("root", "user")
    return proxied, tokens["root"], tokens["user"]


def renew(proxied: Proxied, leases: list[int], *metadata: Field) -> Stream:
    stream = proxied.client.open(KEEP_ALIVE, metadata=metadata)
    for lease in leases:
        stream.send(renewal_of(lease))
    stream.finish()
    return stream


async def outcome(stream: Stream) -> tuple[list[int], str]:
    """Return the leases that were renewed, and the stream's error."""
    leases = []
    while (message := await stream.receive()) is not None:
        response = rpc.LeaseKeepAliveResponse.FromString(message)
        assert response.TTL == 60
        leases.append(response.ID)
    assert stream.status is not None
    return leases, stream.status.text


async def read_error(proxied: Proxied, *metadata: Field) -> str:
    response = await proxied.client.call("/etcdserverpb.KV/Range", CACHEABLE, metadata=metadata)
    return response.status.text


def test_concurrent_renewals_of_one_lease_are_authorized_by_their_own_tokens() -> None:
    async def test() -> None:
        proxied, root, user = await prepare()
        callers = [(root,), (user,), (), ((b"token", b"x.1"),), (root,)]
        streams = [renew(proxied, [7], *metadata) for metadata in callers]
        assert [await outcome(stream) for stream in streams] == [
            ([7], ""),
            ([], DENIED),
            ([], ANONYMOUS),
            ([], INVALID),
            ([7], ""),
        ]
        assert proxied.member.left_count == 0

    run(test)


def test_a_rejected_renewal_ends_no_other_call_with_the_same_token() -> None:
    async def test() -> None:
        proxied, _, user = await prepare()
        streams = [renew(proxied, [lease], user) for lease in (8, 7, 9)]
        assert [await outcome(each) for each in streams] == [([8], ""), ([], DENIED), ([9], "")]

    run(test)


def test_the_other_leases_of_a_rejected_call_are_not_sent_again() -> None:
    async def test() -> None:
        proxied, _, user = await prepare()
        assert await outcome(renew(proxied, [8, 7, *range(100, 150)], user)) == ([8], DENIED)
        assert proxied.member.asked["LeaseKeepAlive"] == 1

    run(test)


def test_no_stream_to_a_member_is_kept_for_an_idle_token() -> None:
    async def test() -> None:
        proxied, root, _ = await prepare()
        for _ in range(2):
            assert await outcome(renew(proxied, [7], root)) == ([7], "")
        assert proxied.member.asked["LeaseKeepAlive"] == 2

    run(test)


def test_a_cached_response_is_not_served_to_another_caller() -> None:
    async def test() -> None:
        proxied, root, user = await prepare()
        assert [await read_error(proxied, root) for _ in range(2)] == ["", ""]
        assert proxied.shared.cache.hits_count == 1
        assert await read_error(proxied, user) == DENIED
        assert await read_error(proxied) == ANONYMOUS

    run(test)


def test_enabling_authentication_through_the_proxy_empties_its_cache() -> None:
    async def test() -> None:
        proxied = Proxied()
        assert await read_error(proxied) == ""
        await proxied.enable_auth("root")
        assert await read_error(proxied) == ANONYMOUS

    run(test)


def test_a_token_that_was_revoked_at_a_member_ends_with_the_cached_response(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def test() -> None:
        proxied, root, _ = await prepare()
        assert await read_error(proxied, root) == ""
        change = rpc.AuthUserChangePasswordRequest(name="root", password="new").SerializeToString()
        await proxied.member.call("/etcdserverpb.Auth/UserChangePassword", change, metadata=[root])
        monkeypatch.setattr(cache, "AGE_MAX_S", 0)
        assert await read_error(proxied, root) == INVALID

    run(test)


def test_a_shared_watch_is_joined_only_with_the_permission_to_read() -> None:
    async def test() -> None:
        proxied, root, user = await prepare()
        assert not (await Watching(proxied.client, root).begin(b"secret")).canceled
        await until(lambda: proxied.shared.watches.opened_count == 1)
        for metadata, error in (((user,), DENIED), ((), ANONYMOUS)):
            response = await Watching(proxied.client, *metadata).begin(b"secret")
            assert response.canceled
            assert response.cancel_reason.endswith(error)
        assert proxied.shared.watches.watchers_count == 1

    run(test)

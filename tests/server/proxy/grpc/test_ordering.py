"""With `--experimental-serializable-ordering` no read shows an older state than an earlier one."""

import asyncio
from collections.abc import Sequence
from typing import Any

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.client_call import CallResult, Status
from etcdpy.pb import rpc_pb2
from etcdpy.server.proxy.grpc.ordering import OrderedCluster

GET = "/etcdserverpb.KV/Range"


class LaggingMembers:
    """Members that are at different revisions."""

    def __init__(self, *revisions: int) -> None:
        self.endpoints: Sequence[str] = [f"m{revision}:1" for revision in revisions]
        self._revisions = list(revisions)

    async def call(self, path: str, message: bytes, **_: Any) -> CallResult:
        header = rpc_pb2.ResponseHeader(revision=self._revisions[0])
        return CallResult(Status(0), rpc_pb2.RangeResponse(header=header).SerializeToString())

    def fail_over_current(self) -> None:
        self._revisions.append(self._revisions.pop(0))


def revisions_of(members: LaggingMembers, reads_count: int) -> list[int]:
    """Return the revision of each read, or -1 if it failed. Each starts at the next member."""

    async def run() -> list[int]:
        ordered = OrderedCluster(members)  # type: ignore[arg-type]
        revisions = []
        for _ in range(reads_count):
            response = await ordered.call(GET, b"")
            is_ok = response.status.is_ok
            assert is_ok or response.status.code == Code.UNAVAILABLE
            header = rpc_pb2.RangeResponse.FromString(response.message).header
            revisions.append(header.revision if is_ok else -1)
            members.fail_over_current()
        return revisions

    return asyncio.run(run())


def test_a_lagging_member_is_skipped() -> None:
    assert revisions_of(LaggingMembers(5, 7, 6), 4) == [5, 7, 7, 7]


def test_the_read_fails_if_all_members_lag() -> None:
    members = LaggingMembers(7)

    async def run() -> Status:
        ordered = OrderedCluster(members)  # type: ignore[arg-type]
        await ordered.call(GET, b"")
        members._revisions = [6]
        return (await ordered.call(GET, b"")).status

    status = asyncio.run(run())
    assert (status.code, "no cluster members" in status.text) == (Code.UNAVAILABLE, True)


def test_a_read_that_writes_overtake_is_not_stale() -> None:
    class Busy(LaggingMembers):
        async def call(self, path: str, message: bytes, **_: Any) -> CallResult:
            response = await super().call(path, message)
            if path == GET:
                self._revisions[0] += 1
                await ordered.call("/etcdserverpb.KV/Put", b"")
            return response

    ordered = OrderedCluster(Busy(7))  # type: ignore[arg-type]
    assert asyncio.run(ordered.call(GET, b"")).status.is_ok

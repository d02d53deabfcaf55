"""Hash and HashKV checksum a bounded number of bytes in one loop iteration."""

from itertools import count

import google_crc32c
import pytest
from google_crc32c import python as in_python

from etcdpy.pb import rpc_pb2 as rpc
from tests.server.v3.backend import SmallBackend
from tests.server.v3.caller import Caller


@pytest.mark.parametrize("method", ["Hash", "HashKV"])
@pytest.mark.parametrize(
    ("implementation", "value_bytes", "bytes_max"),
    [("c", 400_000, 1_100_000), ("python", 20_000, 10_000)],
)
def test_few_bytes_are_hashed_per_iteration(
    method: str, implementation: str, value_bytes: int, bytes_max: int, monkeypatch
) -> None:
    backend = SmallBackend()
    backend.limits = backend.limits._replace(write_bytes=2 * value_bytes)
    caller = Caller(backend, clock=count().__next__)  # each step uses up its event loop iteration
    for number in range(8):
        put = rpc.PutRequest(key=b"%d" % number, value=bytes([number]) * value_bytes)
        caller.call("KV/Put", put, rpc.PutResponse)
    request = getattr(rpc, f"{method}Request")()
    kind = getattr(rpc, f"{method}Response")
    expected = caller.call(f"Maintenance/{method}", request, kind).hash
    extend = in_python.extend if implementation == "python" else google_crc32c.extend
    sizes = [0]
    turn = caller.loop.turn

    def counted_extend(checksum: int, data: bytes) -> int:
        sizes[-1] += len(data)
        return extend(checksum, data)

    def counted_turn() -> bool:
        sizes.append(0)
        return turn()

    monkeypatch.setattr(google_crc32c, "implementation", implementation)
    monkeypatch.setattr(google_crc32c, "extend", counted_extend)
    monkeypatch.setattr(caller.loop, "turn", counted_turn)
    assert caller.call(f"Maintenance/{method}", request, kind).hash == expected
    assert sum(sizes) > 8 * value_bytes
    assert max(sizes) < bytes_max

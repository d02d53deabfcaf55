"""Traffic that makes a member write, read and discard stored values of every size."""

from random import Random

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.client_call import Status
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.errors import KEY_NOT_FOUND, NO_SPACE
from tests.robustness import Traffic
from tests.robustness.model import OPERATORS, Request
from tests.robustness.writes import Writes

#: The keys in the first folder are overwritten all the time. The others outlive their neighbours
#: in a version file, so that the file has to be rewritten before it can be deleted.
FOLDER_COUNT = 24
FOLDER_KEYS = 4
HOT_SHARE = 0.7
#: Ranges of value sizes, and their weights. Versions of up to 512 bytes stay in memory.
SIZES_BYTES = {
    (0, 0): 1.0,
    (1, 440): 2.0,
    (440, 520): 3.0,
    (520, 20_000): 5.0,
    (20_000, 300_000): 3.0,
    (300_000, 1 << 20): 1.0,
    (1 << 20, 1 << 20): 0.3,
}
REJECTIONS = (Status(Code.INVALID_ARGUMENT, KEY_NOT_FOUND.text), Status(*NO_SPACE))


def storage_traffic(kept_revisions: int, compaction_s: float = 0.8) -> Traffic:
    """Return the traffic of a storage round."""
    return Traffic(
        writes=StorageWrites,
        compaction_s=compaction_s,
        kept_revisions=kept_revisions,
        rejections=REJECTIONS,
    )


class StorageWrites(Writes):
    """Also writes that make a member read the stored value. Only the empty value is repeated."""

    def __init__(self, prefix: bytes) -> None:
        super().__init__(prefix, _pad)
        self.folders = [prefix + b"%02d/" % number for number in range(FOLDER_COUNT)]
        self.watched = [prefix, prefix, self.folders[0]]

    def _draw(self, random: Random) -> Request:
        folder = self.folders[0] if random.random() < HOT_SHARE else random.choice(self.folders)
        self.keys = [folder + b"%d" % number for number in range(FOLDER_KEYS)]
        key = random.choice(self.keys)
        choice = random.random()
        if choice < 0.1:
            return rpc.PutRequest(key=key, ignore_value=True, prev_kv=True)
        if choice < 0.3 and key in self.recent:
            return self._compare_value(random, key)
        return super()._draw(random)

    def _compare_value(self, random: Random, key: bytes) -> rpc.TxnRequest:
        value = self.recent[key].value
        if value:
            flipped = value[:-1] + bytes([value[-1] ^ 1])
            value = random.choice([value, value, value, value[:-1], flipped])
        result = random.choice([rpc.Compare.EQUAL, *OPERATORS])
        return rpc.TxnRequest(
            compare=[rpc.Compare(target="VALUE", result=result, key=key, value=value)],
            success=[rpc.RequestOp(request_put=self._put(random, key))],
            failure=[rpc.RequestOp(request_range=rpc.RangeRequest(key=key))],
        )


def _pad(random: Random, name: bytes) -> bytes:
    value = draw_value(random)
    return value and name + b"-" + value[len(name) + 1 :]


def draw_value(source: Random, size_max: int = 1 << 20) -> bytes:
    """Return random bytes, which no compression can shrink."""
    ((low, high),) = source.choices(list(SIZES_BYTES), list(SIZES_BYTES.values()))
    return source.randbytes(min(source.randint(low, high), size_max))

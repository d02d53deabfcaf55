"""Draws random writes on a few keys, so that the clients collide. Every value is unique."""

from collections.abc import Callable, Iterable
from random import Random

from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.kv_pb2 import KeyValue
from tests.robustness.model import OPERATORS, TARGETS, Request, end_of

#: Below the default limit of a request.
REQUEST_BYTES_MAX = 1_500_000


class Writes:
    """The keys of a workload, and a source of requests that change them.

    `pad` may lengthen a value, and keeps it distinct.
    """

    def __init__(self, prefix: bytes, pad: Callable[[Random, bytes], bytes] | None = None) -> None:
        self.folders = [prefix + b"a/", prefix + b"b/"]
        self.keys = [folder + b"%d" % number for folder in self.folders for number in range(4)]
        self.watched = [prefix, *self.folders]
        #: A recent version of each key, which lets comparisons hold often.
        self.recent: dict[bytes, KeyValue] = {}
        self._pad = pad
        self._count = 0

    def draw(self, random: Random) -> Request:
        """Return a Put, a DeleteRange or a Txn."""
        while (request := self._draw(random)).ByteSize() > REQUEST_BYTES_MAX:
            pass
        return request

    def _draw(self, random: Random) -> Request:
        key = random.choice(self.keys)
        choice = random.random()
        if choice < 0.35:
            return self._put(random, key)
        if choice < 0.45:
            return rpc.DeleteRangeRequest(key=key, prev_kv=random.random() < 0.5)
        if choice < 0.48:
            folder = random.choice(self.folders)
            return rpc.DeleteRangeRequest(key=folder, range_end=end_of(folder), prev_kv=True)
        return self._swap(random, key) if choice < 0.7 else self._mixed(random)

    def final(self, random: Random) -> rpc.TxnRequest:
        """Return a write that every watch receives."""
        puts = [self._put(random, folder + b"end", is_short=True) for folder in self.folders]
        return rpc.TxnRequest(success=_ops(puts))

    def _put(self, random: Random, key: bytes, *, is_short: bool = False) -> rpc.PutRequest:
        self._count += 1
        name = b"v%d" % self._count
        value = name if is_short or self._pad is None else self._pad(random, name)
        return rpc.PutRequest(key=key, value=value, prev_kv=random.random() < 0.5)

    def _swap(self, random: Random, key: bytes) -> rpc.TxnRequest:
        """Return a transaction in the form that Kubernetes sends, which has a fast path."""
        known = self.recent.get(key, KeyValue()).mod_revision
        write = self._put(random, key) if random.random() < 0.8 else rpc.DeleteRangeRequest(key=key)
        write.prev_kv = False
        return rpc.TxnRequest(
            compare=[rpc.Compare(key=key, target=rpc.Compare.MOD, mod_revision=known)],
            success=_ops([write]),
            failure=_ops([rpc.RangeRequest(key=key)] if known else []),
        )

    def _mixed(self, random: Random) -> rpc.TxnRequest:
        return rpc.TxnRequest(
            compare=[self._compare(random) for _ in range(random.randrange(3))],
            success=self._branch(random, random.randint(1, 4)),
            failure=self._branch(random, random.randrange(3)),
        )

    def _compare(self, random: Random) -> rpc.Compare:
        key = random.choice(self.keys)
        target = random.choice(list(TARGETS))
        operand = getattr(self.recent.get(key, KeyValue()), TARGETS[target])
        return rpc.Compare(
            key=key,
            range_end=end_of(self.folders[-1]) if random.random() < 0.1 else b"",
            target=target,
            result=random.choice([rpc.Compare.EQUAL, *OPERATORS]),
            **{TARGETS[target]: operand},
        )

    def _branch(self, random: Random, count: int) -> list[rpc.RequestOp]:
        requests: list[Request] = []
        for key in random.sample(self.keys, count):  # a branch may write each key only once
            choice = random.random()
            if choice < 0.55:
                requests.append(self._put(random, key))
            elif choice < 0.75:
                requests.append(rpc.DeleteRangeRequest(key=key, prev_kv=random.random() < 0.5))
            else:
                folder = random.choice(self.folders)
                limit = random.choice([0, 2])
                requests.append(rpc.RangeRequest(key=folder, range_end=end_of(folder), limit=limit))
        return _ops(requests)


def _ops(requests: Iterable[Request]) -> list[rpc.RequestOp]:
    names = {
        rpc.RangeRequest: "request_range",
        rpc.PutRequest: "request_put",
        rpc.DeleteRangeRequest: "request_delete_range",
    }
    return [rpc.RequestOp(**{names[type(request)]: request}) for request in requests]

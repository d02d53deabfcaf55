"""Writes the copied keys in transactions that succeed only if no key has changed since it was read.

A server does not announce its limits, so a batch that it rejects is split, and so are later ones.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.cli.etcdctl.commands.copy_v2.leases import Leases
from etcdpy.cli.etcdctl.commands.copy_v2.report import Outcome, Report
from etcdpy.cli.etcdctl.commands.edit.changes import BatchLimits, is_too_large
from etcdpy.cli.etcdctl.errors import CallError, CtlError
from etcdpy.cli.etcdctl.output.terminal import printable
from etcdpy.pb import requests
from etcdpy.pb.errors import LEASE_NOT_FOUND
from etcdpy.pb.messages.kv import KeyValue, TxnResponse
from etcdpy.pb.requests import PutRequest, RangeRequest
from etcdpy.pb.txn import Compare, TxnRequest

#: Stored values may be far larger than the copied ones, so few are read at once.
_READ_VALUES_MAX: Final = 16
#: A batch is tried again if one of its keys has changed, or one of its leases has ended.
_ATTEMPTS_MAX: Final = 10


class Item(NamedTuple):
    """A v3 key to write. `end_s` is when it expires, on the v2 server's clock."""

    key: bytes
    value: bytes
    end_s: int | None

    @property
    def size_bytes(self) -> int:
        """The approximate size in a request."""
        return 2 * len(self.key) + len(self.value)  # the comparison repeats the key


class Writer:
    """Collects items into batches and writes them. The methods raise CtlError."""

    def __init__(
        self, client: Client, leases: Leases, report: Report, *, overwrites: bool, is_dry_run: bool
    ) -> None:
        self._client = client
        self._leases = leases
        self._report = report
        self._overwrites = overwrites
        self._is_dry_run = is_dry_run
        self._batch: list[Item] = []
        self._batch_bytes = 0
        self._limits = BatchLimits()

    def add(self, item: Item) -> None:
        """Queue an item, after writing the batch if it is full."""
        is_full = len(self._batch) >= self._limits.count_max
        if is_full or self._batch_bytes + item.size_bytes > self._limits.bytes_max:
            self.flush()
        self._batch.append(item)
        self._batch_bytes += item.size_bytes

    def flush(self) -> None:
        """Write the queued items."""
        batch, self._batch, self._batch_bytes = self._batch, [], 0
        if batch:
            self._copy_or_split(batch)

    def _copy_or_split(self, batch: list[Item]) -> None:
        try:
            self._copy(batch)
        except CallError as error:
            if self._limits.shrink(error, len(batch), sum(pending.size_bytes for pending in batch)):
                half = len(batch) // 2
                self._copy_or_split(batch[:half])
                self._copy_or_split(batch[half:])
            elif is_too_large(error):
                self._report.add(Outcome.TOO_LARGE, batch[0].key)
            else:
                raise

    def _copy(self, batch: list[Item]) -> None:
        for _ in range(_ATTEMPTS_MAX):
            stored = self._read_stored(batch)
            planned = [(item, self._decide(item, stored.get(item.key))) for item in batch]
            due = [item for item, outcome in planned if outcome in (Outcome.ADDED, Outcome.CHANGED)]
            if self._is_dry_run or not due or self._write(due, stored):
                for item, outcome in planned:
                    ttl_s = 0 if item.end_s is None else self._leases.remaining_s(item.end_s)
                    self._report.add(outcome, item.key, max(0, ttl_s))
                return
        raise CtlError(
            f"other clients keep changing the keys or leases near {printable(batch[0].key)}:"
            " stop them and run the command again"
        )

    def _decide(self, item: Item, stored: KeyValue | None) -> Outcome:
        leases = self._leases
        if item.end_s is not None and leases.remaining_s(item.end_s) <= 0:
            return Outcome.EXPIRED
        if stored is None:
            return Outcome.ADDED
        if stored.value == item.value:
            if stored.lease == leases.id_for(item.end_s):
                return Outcome.UNCHANGED
            if leases.is_ours(stored.lease):  # the TTL has changed in v2 since an earlier copy
                return Outcome.CHANGED
        return Outcome.CHANGED if self._overwrites else Outcome.CONFLICT

    def _read_stored(self, batch: list[Item]) -> dict[bytes, KeyValue]:
        """Return the batch's keys that exist. A value that differs from the item's is cut short."""
        values = {item.key: item.value for item in batch}
        keys = [kv.key for kv in self._read(list(values), keys_only=True)]
        stored = {}
        for begin in range(0, len(keys), _READ_VALUES_MAX):
            for kv in self._read(keys[begin : begin + _READ_VALUES_MAX], keys_only=False):
                # One byte more than the item has is enough to tell that the values differ.
                kv.value = kv.value[: len(values[kv.key]) + 1]
                stored[kv.key] = kv
        return stored

    def _read(self, keys: Sequence[bytes], *, keys_only: bool) -> list[KeyValue]:
        request = TxnRequest()
        for key in keys:
            query = RangeRequest(key)
            query.keys_only = keys_only
            request.success.append(query)
        ranges = (result.response_range for result in self._call(request).responses)
        return [kv for range_response in ranges if range_response for kv in range_response.kvs]

    def _write(self, items: list[Item], stored: dict[bytes, KeyValue]) -> bool:
        """Write the items atomically. Return False if the keys or leases have changed."""
        request = TxnRequest()
        for item in items:
            if item.end_s is not None:
                self._leases.grant(item.end_s)
            compare = Compare(item.key)
            put = PutRequest(item.key, item.value)
            compare.target = requests.TARGET_MOD
            compare.number = stored[item.key].mod_revision if item.key in stored else 0
            put.lease = self._leases.id_for(item.end_s)
            request.compare.append(compare)
            request.success.append(put)
        try:
            return self._call(request).succeeded
        except CallError as error:
            if str(error) != LEASE_NOT_FOUND.text:
                raise
            self._leases.forget()
            return False

    def _call(self, request: TxnRequest) -> TxnResponse:
        # The comparisons keep a repeated write from being applied twice.
        return self._client.call("KV/Txn", request.encode(), TxnResponse, is_idempotent=True)

"""A naive model of the store, written from the API specification. Each revision is a dict."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from typing import Any

from etcdpy.pb import rpc_pb2
from etcdpy.pb.errors import (
    COMPACTED,
    FUTURE_REVISION,
    KEY_NOT_FOUND,
    LEASE_EXISTS,
    LEASE_NOT_FOUND,
    V3Error,
)


@dataclass(frozen=True)
class KV:
    key: bytes
    create_revision: int = 0
    mod_revision: int = 0
    version: int = 0
    value: bytes = b""
    lease: int = 0


State = dict[bytes, KV]
TARGETS = ("version", "create_revision", "mod_revision", "value", "lease")


def selects(request: Any, key: bytes) -> bool:
    """Return whether a request's `key` and `range_end` cover a key."""
    low, high = bytes(request.key), bytes(request.range_end)
    return key == low if not high else key >= low and (high == b"\0" or key < high)


def selected(state: State, request: Any) -> list[KV]:
    return [state[key] for key in sorted(state) if selects(request, key)]


@dataclass
class Model:
    """Takes and returns protobuf messages. `states` and `events` are indexed by revision."""

    states: dict[int, State] = field(default_factory=lambda: {1: {}})
    events: dict[int, list[KV]] = field(default_factory=dict)
    leases: dict[int, int] = field(default_factory=dict)
    revision: int = 1
    compacted: int = -1
    new: State | None = None  # the state that the current write builds
    new_events: list[KV] = field(default_factory=list)

    @property
    def state(self) -> State:
        return self.states[self.revision] if self.new is None else self.new

    @property
    def first_change(self) -> int:
        """The revision after the one at which the model began."""
        return next(iter(self.states)) + 1

    @property
    def now(self) -> int:
        return self.revision + (1 if self.new_events else 0)

    def check_revision(self, revision: int) -> None:
        if revision > self.revision:
            raise V3Error(FUTURE_REVISION)
        if revision < self.compacted:
            raise V3Error(COMPACTED)

    def write(self, request: Any, do: Callable[[Any], Any]) -> Any:
        """Apply a request to a copy of the state, which becomes the next revision if it changed."""
        self.new = dict(self.states[self.revision])
        self.new_events = []
        try:
            response = do(request)
            if self.new_events:
                self.revision += 1
                self.states[self.revision] = self.new
                self.events[self.revision] = self.new_events
        finally:
            self.new = None
            self.new_events = []
        response.header.revision = self.revision
        return response

    # Requests

    def range(self, request: Any) -> Any:
        if request.revision > 0:
            self.check_revision(request.revision)
        return self.do_range(request)

    def put(self, request: Any) -> Any:
        self.check_lease(request)
        self.check_ignore(request, self.state)
        return self.write(request, self.do_put)

    def delete_range(self, request: Any) -> Any:
        return self.write(request, self.do_delete_range)

    def txn(self, request: Any) -> Any:
        before = dict(self.state)
        chosen = list(self.chosen(request, before))
        scratch = dict(before)
        for operation in chosen:
            if operation.HasField("request_put"):
                put = operation.request_put
                self.check_ignore(put, scratch)
                self.check_lease(put)
                scratch[put.key] = KV(put.key)
            elif operation.HasField("request_delete_range"):
                for kv in selected(scratch, operation.request_delete_range):
                    del scratch[kv.key]
        for operation in chosen:
            if operation.HasField("request_range") and operation.request_range.revision:
                self.check_revision(operation.request_range.revision)
        return self.write(request, lambda request: self.do_txn(request, before))

    def compact(self, request: Any) -> Any:
        if request.revision <= self.compacted:
            raise V3Error(COMPACTED)
        if request.revision > self.revision:
            raise V3Error(FUTURE_REVISION)
        self.compacted = request.revision
        return self.plain_response()

    def grant(self, request: Any) -> Any:
        if request.ID in self.leases:
            raise V3Error(LEASE_EXISTS)
        self.leases[request.ID] = request.TTL
        return self.plain_response()

    def revoke(self, request: Any) -> Any:
        if request.ID not in self.leases:
            raise V3Error(LEASE_NOT_FOUND)

        def delete(_: Any) -> Any:
            for kv in list(self.state.values()):
                if kv.lease == request.ID:
                    self.delete(kv.key)
            self.new_events.sort(key=lambda event: event.key)
            return rpc_pb2.LeaseGrantResponse()

        response = self.write(request, delete)
        del self.leases[request.ID]
        return response

    def plain_response(self) -> Any:
        response = rpc_pb2.LeaseGrantResponse()
        response.header.revision = self.revision
        return response

    # Helpers

    def check_lease(self, request: Any) -> None:
        if request.lease and request.lease not in self.leases:
            raise V3Error(LEASE_NOT_FOUND)

    def check_ignore(self, request: Any, state: State) -> None:
        if (request.ignore_value or request.ignore_lease) and request.key not in state:
            raise V3Error(KEY_NOT_FOUND)

    def delete(self, key: bytes) -> None:
        del self.state[key]
        self.new_events.append(KV(key, mod_revision=self.revision + 1))

    def do_range(self, request: Any) -> Any:
        state = self.states[request.revision] if request.revision > 0 else self.state
        found = selected(state, request)
        response = rpc_pb2.RangeResponse(count=len(found))
        response.header.revision = self.now
        if request.count_only:
            return response
        target = (None, "version", "create_revision", "mod_revision", "value")[request.sort_target]
        bounds = (
            ("mod_revision", request.min_mod_revision, request.max_mod_revision),
            ("create_revision", request.min_create_revision, request.max_create_revision),
        )
        if (
            request.limit > 0
            and request.sort_order == 0
            and not any(low or high for _, low, high in bounds)
        ):
            found = found[: request.limit + 1]
        for name, low, high in bounds:
            found = [kv for kv in found if not low or getattr(kv, name) >= low]
            found = [kv for kv in found if not high or getattr(kv, name) <= high]
        if target or request.sort_order == 2:
            is_descending = request.sort_order == 2
            found.sort(key=lambda kv: getattr(kv, target or "key"), reverse=is_descending)
        if 0 < request.limit < len(found):
            response.more, found = True, found[: request.limit]
        if request.keys_only:
            found = [replace(kv, value=b"") for kv in found]
        add_all(response.kvs, found)
        return response

    def do_put(self, request: Any) -> Any:
        previous = self.state.get(request.key, KV(request.key))
        revision = self.revision + 1
        kv = KV(
            request.key,
            previous.create_revision or revision,
            revision,
            previous.version + 1,
            previous.value if request.ignore_value else request.value,
            previous.lease if request.ignore_lease else request.lease,
        )
        self.state[request.key] = kv
        self.new_events.append(kv)
        response = rpc_pb2.PutResponse()
        if request.prev_kv and previous.version:
            fill(response.prev_kv, previous)
        response.header.revision = self.now
        return response

    def do_delete_range(self, request: Any) -> Any:
        found = selected(self.state, request)
        for kv in found:
            self.delete(kv.key)
        response = rpc_pb2.DeleteRangeResponse(deleted=len(found))
        if request.prev_kv:
            add_all(response.prev_kvs, found)
        response.header.revision = self.now
        return response

    def do_txn(self, request: Any, before: State) -> Any:
        succeeded = all(self.holds(compare, before) for compare in request.compare)
        response = rpc_pb2.TxnResponse(succeeded=succeeded)
        response.header.SetInParent()
        for operation in request.success if succeeded else request.failure:
            response_op = response.responses.add()
            if operation.HasField("request_range"):
                response_op.response_range.CopyFrom(self.do_range(operation.request_range))
            elif operation.HasField("request_put"):
                response_op.response_put.CopyFrom(self.do_put(operation.request_put))
            elif operation.HasField("request_delete_range"):
                inner = self.do_delete_range(operation.request_delete_range)
                response_op.response_delete_range.CopyFrom(inner)
            else:
                response_op.response_txn.CopyFrom(self.do_txn(operation.request_txn, before))
        return response

    def chosen(self, request: Any, before: State) -> Iterable[Any]:
        """Yield the operations that will run, in order."""
        succeeded = all(self.holds(compare, before) for compare in request.compare)
        for operation in request.success if succeeded else request.failure:
            if operation.HasField("request_txn"):
                yield from self.chosen(operation.request_txn, before)
            else:
                yield operation

    def holds(self, compare: Any, before: State) -> bool:
        name = TARGETS[compare.target]
        found = selected(before, compare)
        if not found and name == "value":
            return False
        operand = getattr(compare, name)
        values = [getattr(kv, name) for kv in found or [KV(b"")]]
        return all(
            (value == operand, value > operand, value < operand, value != operand)[compare.result]
            for value in values
        )


def fill(message: Any, kv: KV) -> None:
    for name, value in vars(kv).items():
        setattr(message, name, value)


def add_all(messages: Any, kvs: Iterable[KV]) -> None:
    for kv in kvs:
        fill(messages.add(), kv)

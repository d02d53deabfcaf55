"""Every path that serves a KV request handles every field, and admits writes by the same rules.

The fields come from the protobuf descriptors, so a new one fails here until it is implemented.
"""

from typing import Any

import pytest

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.methods import RpcError
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.requests import read_range
from etcdpy.pb.single_key import maybe_read_txn
from etcdpy.server.v3.context import ServiceContext
from tests.server.v3.backend import SmallBackend
from tests.server.v3.caller import Caller
from tests.server.v3.request_options import options_of

#: By request: its method, its name within a transaction, and its response.
METHODS: dict[Any, tuple[str, str, Any]] = {
    rpc.RangeRequest: ("KV/Range", "range", rpc.RangeResponse),
    rpc.PutRequest: ("KV/Put", "put", rpc.PutResponse),
    rpc.DeleteRangeRequest: ("KV/DeleteRange", "delete_range", rpc.DeleteRangeResponse),
}
ALL = {"key": b"\0", "range_end": b"\0"}
LEASE = 7
RANGE_OPTIONS = options_of(rpc.RangeRequest, "key", "range_end")
#: Each option alone, and with each flag, because the flags choose the path.
RANGE_PAIRS = [
    flag | option
    for flag in [{}, *(one for one in RANGE_OPTIONS if any(v is True for v in one.values()))]
    for option in [{}, *RANGE_OPTIONS]
]


def filled() -> Caller:
    """Return a client of a store whose keys differ in every attribute."""
    caller = Caller(SmallBackend())
    grant = rpc.LeaseGrantRequest(ID=LEASE, TTL=100)
    caller.call("Lease/LeaseGrant", grant, rpc.LeaseGrantResponse)
    for key, value in ((b"b", b"3"), (b"a", b"4"), (b"c", b"1"), (b"a", b"2")):
        put = rpc.PutRequest(key=key, value=value, lease=LEASE if key == b"a" else 0)
        caller.call("KV/Put", put, rpc.PutResponse)
    return caller


def outcome_of(caller: Caller, request: Any, *, is_in_txn: bool = False) -> Any:
    """Return the status of a failed call, or else the response without its header."""
    method, name, kind = METHODS[type(request)]
    if is_in_txn:
        stream = caller.open("KV/Txn", rpc.TxnRequest(success=[{f"request_{name}": request}]))
    else:
        stream = caller.open(method, request)
    if caller.status(stream)[0]:
        return caller.status(stream)
    if is_in_txn:
        (operation,) = caller.response_of(rpc.TxnResponse, stream).responses
        response = getattr(operation, f"response_{name}")
    else:
        response = caller.response_of(kind, stream)
    response.ClearField("header")
    return response


def effect_of(request: Any, *, is_in_txn: bool = False) -> list[Any]:
    """Return the outcome of a request on a new store, and the keys after it."""
    caller = filled()
    outcome = outcome_of(caller, request, is_in_txn=is_in_txn)
    return [outcome, outcome_of(caller, rpc.RangeRequest(**ALL))]


@pytest.mark.slow
@pytest.mark.parametrize("kind", METHODS, ids=lambda kind: kind.__name__)
def test_every_field_has_an_effect_and_the_same_one_in_a_transaction(kind: Any) -> None:
    base = ALL if kind is rpc.RangeRequest else {"key": b"a"}
    plain = effect_of(kind(**base))
    ignored = {field.name for field in kind.DESCRIPTOR.fields}
    ignored.discard("serializable")  # it shows only on a member that lags; see test_kv.py
    for option in options_of(kind):
        request = kind(**base | option)
        effect = effect_of(request)
        assert effect == effect_of(request, is_in_txn=True), option
        if effect != plain:
            ignored -= option.keys()
    assert not ignored


def test_a_read_of_one_key_equals_a_read_of_its_range_in_a_transaction() -> None:
    """A range in a transaction takes no fast path."""
    caller = filled()
    for options in RANGE_PAIRS:
        span = rpc.RangeRequest(key=b"a", range_end=b"b", **options)
        expected = outcome_of(caller, span, is_in_txn=True)
        assert outcome_of(caller, span) == expected, options
        assert outcome_of(caller, rpc.RangeRequest(key=b"a", **options)) == expected, options


def test_range_stream_honours_or_rejects_every_option() -> None:
    caller = filled()
    rejected = set()
    for options in RANGE_OPTIONS:
        request = rpc.RangeRequest(**ALL, **options)
        stream = caller.open("KV/RangeStream", request)
        outcome: Any = caller.status(stream)
        if outcome[0] == Code.UNIMPLEMENTED:
            rejected |= options.keys()
            continue
        if not outcome[0]:
            outcome = caller.response_of(rpc.RangeStreamResponse, stream).range_response
            outcome.ClearField("header")
        assert outcome == outcome_of(caller, request), options
    filters = {
        name
        for options in RANGE_OPTIONS
        for name in options
        if read_range(rpc.RangeRequest(**options).SerializeToString()).has_filters
    }
    assert rejected == {"sort_order", "sort_target", *filters}


def conditional(**operation: Any) -> rpc.TxnRequest:
    compare = rpc.Compare(key=b"a", target="MOD", mod_revision=5)
    return rpc.TxnRequest(compare=[compare], success=[operation])


FAST_PUT = rpc.PutRequest(key=b"a", value=b"v" * 200, lease=LEASE)
FAST_TXNS = [conditional(request_put=FAST_PUT), conditional(request_delete_range={"key": b"a"})]


@pytest.mark.interpreted
@pytest.mark.parametrize("step", ["check_available", "check_quota", "propose_for"])
def test_a_rule_in_any_step_of_admission_applies_to_every_form_of_a_write(
    step: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def reject(*_: object) -> None:
        raise RpcError(Code.ABORTED, "a new rule")

    assert all(maybe_read_txn(txn.SerializeToString()) for txn in FAST_TXNS)
    caller = filled()
    monkeypatch.setattr(ServiceContext, step, reject)
    general = rpc.PutRequest(key=b"a", prev_kv=True)
    calls = [("KV/Put", FAST_PUT), ("KV/Put", general)]
    calls += [("KV/Txn", txn) for txn in (*FAST_TXNS, conditional(request_put=general))]
    for method, request in calls:
        assert caller.rejection(method, request) == (Code.ABORTED, "a new rule"), request

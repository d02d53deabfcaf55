"""A rule for writes has one place, and holds for every form of a write on every member."""

from functools import partial

import grpc
import pytest

from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.cluster import Cluster
from tests.harness.prelude import with_prelude
from tests.harness.process import Kind

pytestmark = [pytest.mark.slow, pytest.mark.interpreted]

#: Adds a rule to the body of each function, so that it reaches all modules that import it.
PRELUDE = """
    from types import FunctionType
    from etcdpy.mvcc import checks, txn
    from etcdpy.pb.errors import LEASE_NOT_FOUND, VALUE_PROVIDED

    def check_request(request, operations_max):
        if isinstance(request, PutRequest | DeleteRangeRequest) and request.key == b"invalid":
            raise V3Error(NEW_ERROR)
        original(request, operations_max)

    def check_put(store, request):
        if request.key == b"forbidden":
            raise V3Error(NEW_ERROR)
        original(store, request)

    rules = (checks, check_request, VALUE_PROVIDED), (txn, check_put, LEASE_NOT_FOUND)
    for module, rule, error in rules:
        function = getattr(module, rule.__name__)
        module.original, module.NEW_ERROR = FunctionType(function.__code__, vars(module)), error
        function.__code__ = rule.__code__
"""


def forms_of(method, request):
    """Yield the calls that make one write: alone, and in each kind of transaction."""
    operation = {"request_put" if method == "Put" else "request_delete_range": request}
    compare = [rpc.Compare(key=request.key, target="MOD", result="LESS", mod_revision=1000)]
    others = [{"request_put": {"key": b"a%d" % number, "value": b"v"}} for number in range(9)]
    yield method, request
    yield "Txn", rpc.TxnRequest(compare=compare, success=[operation])  # as Kubernetes sends it
    yield "Txn", rpc.TxnRequest(success=[operation])
    yield "Txn", rpc.TxnRequest(success=[*others, operation])  # executed in bulk
    yield "Txn", rpc.TxnRequest(success=[{"request_txn": {"success": [operation]}}])


def call(channel, method, request):
    return channel.unary_unary(f"/etcdserverpb.KV/{method}")(request.SerializeToString(), 20)


def arguments_with_rules(arguments, *flags):
    return [*with_prelude(PRELUDE), *arguments()[len(Kind.ETCDPY.command()) :], *flags]


def test_every_form_of_a_write_obeys_a_new_rule_on_every_member(tmp_path):
    writes = [("DeleteRange", rpc.DeleteRangeRequest(key=b"invalid"), "value is provided")]
    for key, text in ((b"invalid", "value is provided"), (b"forbidden", "lease not found")):
        writes += [
            ("Put", rpc.PutRequest(key=key, value=b"v", prev_kv=has_option), text)
            for has_option in (False, True)
        ]
    with Cluster(Kind.ETCDPY, tmp_path, 3, steady=True) as cluster:
        for member in cluster.members:  # the audit log reads the commands that one member proposes
            flags = [f"--audit-log={tmp_path / 'audit'}"] * (member is cluster.members[0])
            member.constants.clear()
            member.arguments = partial(arguments_with_rules, member.arguments, *flags)
        cluster.start()
        for member in cluster.members * 2:
            with grpc.insecure_channel(member.client_url.removeprefix("http://")) as channel:
                for method, request, text in writes:
                    for form in forms_of(method, request):
                        with pytest.raises(grpc.RpcError, match=text):
                            call(channel, *form)
                everything = rpc.RangeRequest(key=b"\0", range_end=b"\0")
                assert not rpc.RangeResponse.FromString(call(channel, "Range", everything)).kvs

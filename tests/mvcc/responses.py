"""Builds responses from results with protobuf, independently of the services' own encoders."""

from typing import Any

from etcdpy.mvcc.results import DeleteResult, PutResult, RangeResult, Result, TxnResult
from etcdpy.pb import kv_pb2, rpc_pb2

#: A placeholder for the IDs and the term in a response header.
_ANY = 1


def kv_of(version: bytes) -> Any:
    """Decode a version with protobuf."""
    event = kv_pb2.Event.FromString(version)
    assert event.SerializeToString() == version
    return event.kv


def response_of(result: Result) -> Any:
    """Return the response for a result."""
    response = _without_header(result)
    response.header.cluster_id = response.header.member_id = response.header.raft_term = _ANY
    response.header.revision = result.revision
    return response


def plain(result: Result) -> Any:
    """Return the response for a result, with only the revision in its header."""
    response = response_of(result)
    response.header.cluster_id = response.header.member_id = response.header.raft_term = 0
    return response


def _without_header(result: Result) -> Any:
    if isinstance(result, RangeResult):
        kvs = [kv_of(version) for version in result.kvs]
        return rpc_pb2.RangeResponse(kvs=kvs, more=result.more, count=result.count)
    if isinstance(result, PutResult):
        prev_kv = None if result.prev_kv is None else kv_of(result.prev_kv)
        return rpc_pb2.PutResponse(prev_kv=prev_kv)
    if isinstance(result, DeleteResult):
        versions = [kv_of(version) for version in result.prev_kvs]
        return rpc_pb2.DeleteRangeResponse(deleted=result.deleted, prev_kvs=versions)
    if isinstance(result, TxnResult):
        responses = [_response_op(each) for each in result.responses]
        return rpc_pb2.TxnResponse(succeeded=result.succeeded, responses=responses)
    return rpc_pb2.LeaseGrantResponse()  # only its header is compared


def _response_op(result: Result) -> Any:
    """Return the response to one operation of a transaction."""
    response = _without_header(result)
    response.header.SetInParent()
    if isinstance(result, TxnResult):
        return rpc_pb2.ResponseOp(response_txn=response)
    response.header.revision = result.revision
    if isinstance(result, RangeResult):
        return rpc_pb2.ResponseOp(response_range=response)
    if isinstance(result, PutResult):
        return rpc_pb2.ResponseOp(response_put=response)
    return rpc_pb2.ResponseOp(response_delete_range=response)

"""`get --stream`: reads a range with the RangeStream call of etcd 3.7.

Source: spec/v3/etcdctl3.md section 15.
"""

from collections.abc import Iterable, Iterator

from etcdpy.cli.etcdctl.commands.timeouts import stream_responses
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.pb.messages.kv import KeyValue, RangeResponse, RangeStreamResponse
from etcdpy.pb.requests import RangeRequest


def parts(invocation: Invocation, request: RangeRequest) -> Iterator[RangeResponse]:
    """Yield the parts of the response as they arrive. Raises: CallError."""
    for data in stream_responses(
        invocation, "KV/RangeStream", request.encode(), idle_timeout_s=invocation.timeout_s
    ):
        yield RangeStreamResponse.read(data).range_response


def merge(responses: Iterable[RangeResponse]) -> RangeResponse:
    """Return the one response that Range would have sent in place of these parts."""
    whole = RangeResponse()
    kvs = list[KeyValue]()
    for part in responses:
        kvs += part.kvs
        vars(whole).update(vars(part))  # copies only the fields that this part has set
    whole.kvs = kvs
    return whole

"""`get --stream`: reads a range with the RangeStream call of etcd 3.7.

Source: spec/v3/etcdctl3.md section 15.
"""

from collections.abc import Iterable, Iterator

from etcdpy.ctl.commands.timeouts import stream_responses
from etcdpy.ctl.invocation import Invocation
from etcdpy.ctl.messages import KeyValue, Message, RangeAnswer
from etcdpy.pb.requests import RangeRequest


class RangeStreamResponse(Message):
    """The next keys of a range.  Only the last response has the header, `count` and `more`."""

    range_response: RangeAnswer = RangeAnswer()
    fields = ((1, "range_response", RangeAnswer),)


def parts(call: Invocation, request: RangeRequest) -> Iterator[RangeAnswer]:
    """Yield the parts of the response as they arrive.  Raises: CallError."""
    for data in stream_responses(call, "KV/RangeStream", request.encode(), gap_s=call.timeout_s):
        yield RangeStreamResponse.read(data).range_response


def merge(some: Iterable[RangeAnswer]) -> RangeAnswer:
    """Return the one response that Range would have sent in place of these parts."""
    whole, kvs = RangeAnswer(), list[KeyValue]()
    for part in some:
        kvs += part.kvs
        vars(whole).update(vars(part))
    whole.kvs = kvs
    return whole

"""KeepAlives: the renewals of all clients go to a member on one stream, each lease once at a time.

Who asks while its lease is being renewed waits for the next renewal, together with all others that
do: so an answer counts from a moment after the question, as in front of a member.
Source: spec/v3/lease.md section 1, "Keep-alive stream".
"""

import asyncio
from collections import deque
from typing import Final

from etcdpy.base.grpc_codes import Code
from etcdpy.http.http2.calls import Call
from etcdpy.http.http2.client_connection import Status
from etcdpy.http.http2.methods import Method, RpcError
from etcdpy.pb import rpc_pb2
from etcdpy.pb.wire import MalformedError
from etcdpy.proxy.grpc.members import PATIENCE_S, PAUSE_S, SILENCE_S, Cluster, OpenCall
from etcdpy.proxy.grpc.passing import error_of
from etcdpy.v3.failures import NO_LEADER, failure_to_read_on
from etcdpy.v3.messages import parse

#: What one call may have asked for that is not answered.
REQUESTS_MAX: Final = 10_000

_KEEP_ALIVE: Final = "/etcdserverpb.Lease/LeaseKeepAlive"


class Question:
    """One request of a client; `answer` is None until it is known."""

    __slots__ = ("answer", "stream")

    def __init__(self, stream: "KeepAliveStream") -> None:
        self.stream = stream
        self.answer: bytes | None = None


class Renewal:
    """A lease that is being renewed, for those who have `asked`; `later` come in between."""

    __slots__ = ("asked", "later")

    def __init__(self, asked: list[Question]) -> None:
        self.asked = asked
        self.later: list[Question] = []


class KeepAlives:
    """What all clients renew, by lease."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._renewals: dict[int, Renewal] = {}
        self._stream: OpenCall | None = None
        self._task: asyncio.Task[None] | None = None
        self._is_heard = False  # the member, since that was last looked at
        self._is_look_due = False
        self.sent_count = 0

    def renew(self, lease: int, question: Question) -> None:
        """Have a lease renewed after now."""
        renewal = self._renewals.get(lease)
        if renewal is not None:
            renewal.later.append(question)
            return
        self._renewals[lease] = Renewal([question])
        self._send(lease)
        if self._task is None or self._task.done():
            self._task = asyncio.get_running_loop().create_task(self._run())

    def _send(self, lease: int) -> None:
        if self._stream is not None:
            self.sent_count += 1
            self._stream.send(rpc_pb2.LeaseKeepAliveRequest(ID=lease).SerializeToString())
            self._look_later()

    def _look_later(self) -> None:
        if not self._is_look_due:
            self._is_look_due, self._is_heard = True, False
            asyncio.get_running_loop().call_later(SILENCE_S, self._look)

    def _look(self) -> None:
        """Give a member up that was asked and is silent: leases would end, though others serve."""
        self._is_look_due = False
        if self._renewals and self._stream is not None:
            if self._is_heard:
                self._look_later()
            else:
                self._stream.cancel()

    async def _run(self) -> None:
        """Have a stream for as long as somebody waits, and then until its member ends it."""
        now_s = asyncio.get_running_loop().time
        lost_s: float | None = None
        while self._renewals:
            stream = await self._cluster.open(_KEEP_ALIVE, fields=[(b"hasleader", b"true")])
            self._stream = stream
            try:
                for lease in self._renewals:  # a renewal can be repeated
                    self._send(lease)
                while (message := await stream.receive()) is not None:
                    self._is_heard = True
                    self._take(message)
                    lost_s = None
            finally:
                self._stream = None
                stream.cancel()
            self._cluster.leave(stream)
            if lost_s is None:
                lost_s = now_s()
            elif now_s() - lost_s > PATIENCE_S:
                status = stream.status
                if status is None or status.code == Code.CANCELED:  # it was silent
                    status = Status(Code.UNAVAILABLE, NO_LEADER)
                self._fail(error_of(status))
            await asyncio.sleep(PAUSE_S)

    def _take(self, message: bytes) -> None:
        lease = rpc_pb2.LeaseKeepAliveResponse.FromString(message).ID
        renewal = self._renewals.pop(lease, None)
        if renewal is None:
            return
        if renewal.later:
            self._renewals[lease] = Renewal(renewal.later)
            self._send(lease)
        for question in renewal.asked:
            question.answer = message
            question.stream.go_on()

    def _fail(self, error: RpcError) -> None:
        """Tell all who wait that there is nobody who could renew."""
        renewals, self._renewals = self._renewals, {}
        for renewal in renewals.values():
            for question in renewal.asked + renewal.later:
                question.stream.call.fail_by(error)


class KeepAliveStream:
    """The questions of one call, which are answered in their order."""

    __slots__ = ("call", "is_ending", "questions")

    def __init__(self, call: Call) -> None:
        self.call = call
        self.questions: deque[Question] = deque()
        self.is_ending = False

    def go_on(self) -> None:
        """Send what is known, and the end behind the last answer."""
        while self.questions and self.questions[0].answer is not None:
            self.call.send(self.questions.popleft().answer or b"")
        if self.is_ending and not self.questions:
            self.call.finish()


class KeepAlive(Method):
    """Renews leases for as long as clients ask for it."""

    is_stream = True

    def __init__(self, keep_alives: KeepAlives) -> None:
        self._keep_alives = keep_alives

    def take(self, call: Call, message: bytes) -> None:
        """Take a LeaseKeepAliveRequest."""
        stream = _stream_of(call)
        if len(stream.questions) >= REQUESTS_MAX:
            raise RpcError(Code.RESOURCE_EXHAUSTED, "too many requests for leases at once")
        try:
            lease = parse(rpc_pb2.LeaseKeepAliveRequest, message).ID
        except MalformedError as error:
            raise failure_to_read_on(error) from None
        question = Question(stream)
        stream.questions.append(question)
        self._keep_alives.renew(lease, question)

    def end(self, call: Call) -> None:
        """Answer what is asked, and end."""
        stream = _stream_of(call)
        stream.is_ending = True
        stream.go_on()


def _stream_of(call: Call) -> KeepAliveStream:
    if call.state is None:
        call.state = KeepAliveStream(call)
    assert isinstance(call.state, KeepAliveStream)
    return call.state

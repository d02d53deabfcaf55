"""A watch on all keys of the source, which returns whole revisions and survives lost streams.

It asks for fragments. Without them, one response to a watcher that is catching up can hold a
thousand revisions of any size. It also differs from `client.core.streams.Watcher` in how it
recovers: it retries every outage, even before the watch is created, and a connection attempt gets
`CALL_TIMEOUT_S` however short the poll is. Source: spec/v3/watch.md sections 4 and 6.
"""

from time import monotonic
from typing import Final

from google.protobuf.message import DecodeError

from etcdpy.base.go.grpc_codes import Code
from etcdpy.cli.importing.errors import SourceError
from etcdpy.cli.importing.follow.source import ALL_KEYS, CALL_TIMEOUT_S, Source, is_outage
from etcdpy.client.core.blocking import BlockingStream
from etcdpy.client.core.retry import REQUIRE_LEADER, StreamRetry
from etcdpy.client.core.watches import WATCH_PATH
from etcdpy.http.grpc.client_connection import Status
from etcdpy.pb import rpc_pb2
from etcdpy.pb.errors import INVALID_TOKEN, PERMISSION_DENIED
from etcdpy.pb.kv_pb2 import Event

_METHOD: Final = "Watch/Watch"

#: The events of one revision, in the order of their sub-revisions.
Changes = list[Event]


def overtaken(source: Source, revision: int) -> SourceError:
    """Return the error for a source that has compacted a revision before it was copied."""
    return SourceError(
        f"a compaction overtook the import: {source.name} has compacted revision {revision} before"
        " it was copied. Keep more history or pause compaction on the source, and import again"
    )


class RevisionAssembler:
    """Groups the events of one stream by revision. A fragment may end inside a revision."""

    def __init__(self) -> None:
        self._open: Changes = []

    def feed(self, response: rpc_pb2.WatchResponse) -> list[Changes]:
        """Return the revisions that this response completes."""
        complete = []
        for event in response.events:
            if self._open and self._open[0].kv.mod_revision != event.kv.mod_revision:
                complete.append(self._open)
                self._open = []
            self._open.append(event)
        if response.events and not response.fragment:
            complete.append(self._open)
            self._open = []
        return complete


class EventStream:
    """The revisions of the source after a given one, in order."""

    def __init__(self, source: Source, revision: int) -> None:
        self._source = source
        self._revision = revision  # the last one that `poll` has returned
        self._stream: BlockingStream | None = None
        self._assembler = RevisionAssembler()
        self._retry = StreamRetry(source.channel.credentials)
        self._reopen_s = 0.0

    def poll(self, timeout_s: float) -> list[Changes]:
        """Return the next revisions, or none after the timeout. Raises: SourceError."""
        channel, end_s, is_late = self._source.channel, monotonic() + timeout_s, False
        while True:
            if self._stream is None and monotonic() < self._reopen_s:
                channel.sleep_until(min(end_s, self._reopen_s))
                return []
            stream = self._stream or self._open()
            if (message := stream.next_message()) is not None:
                if complete := self._handle(message):
                    self._revision = complete[-1][0].kv.mod_revision
                    return complete
            elif stream.status is not None:
                self._recover(stream.status)
                return []  # the caller's own calls report an outage, and limit it
            elif is_late:
                return []
            else:
                channel.wait(timeout_s=end_s - monotonic())
                is_late = monotonic() >= end_s

    def reconnect(self) -> None:
        """Give up the stream. The next `poll` resumes on another member, if there is one."""
        if self._stream is not None:
            self._stream.cancel()
            self._source.channel.balancer.fail_over(self._stream.endpoint)
            self._stream = None

    def _open(self) -> BlockingStream:
        stream = self._stream = self._source.channel.open(
            WATCH_PATH, metadata=(REQUIRE_LEADER,), deadline_s=monotonic() + CALL_TIMEOUT_S
        )
        create = rpc_pb2.WatchCreateRequest(
            key=ALL_KEYS, range_end=ALL_KEYS, start_revision=self._revision + 1, fragment=True
        )
        stream.send(rpc_pb2.WatchRequest(create_request=create).SerializeToString())
        self._assembler = RevisionAssembler()  # an incomplete revision is sent again
        return stream

    def _handle(self, message: bytes) -> list[Changes]:
        try:
            response = rpc_pb2.WatchResponse.FromString(message)
        except DecodeError as error:
            raise SourceError(f"{self._source.name}: a watch response is invalid") from error
        self._source.check_cluster(response.header)
        if response.compact_revision:
            raise overtaken(self._source, self._revision + 1)
        if response.canceled:
            reason = response.cancel_reason
            # etcd 3.4 reports an expired token as a missing permission.
            text = INVALID_TOKEN.text if reason.endswith(PERMISSION_DENIED.text) else reason
            if not self._retry.should_reauthenticate(text):
                raise self._source.error_of(_METHOD, Status(Code.CANCELED, reason))
            self.reconnect()
            return []
        self._retry.on_response()
        return self._assembler.feed(response)

    def _recover(self, status: Status) -> None:
        self.reconnect()
        if self._retry.should_reauthenticate(status.text):
            return
        if not is_outage(status):
            raise self._source.error_of(_METHOD, status)
        self._reopen_s = monotonic() + self._retry.on_loss(monotonic())

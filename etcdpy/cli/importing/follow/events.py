"""A watch on all keys of the source, which returns whole revisions and survives lost streams.

It asks for fragments. Without them, one response to a watcher that is catching up can hold a
thousand revisions of any size. Source: spec/v3/watch.md sections 4 and 6.
"""

from time import monotonic
from typing import Final

from google.protobuf.message import DecodeError

from etcdpy.base.go.grpc_codes import Code
from etcdpy.cli.importing.errors import SourceError
from etcdpy.cli.importing.follow.source import ALL_KEYS, CALL_TIMEOUT_S, Source
from etcdpy.client.core.streams import StreamError, Watcher
from etcdpy.http.grpc.client_call import Status
from etcdpy.pb import rpc_pb2
from etcdpy.pb.kv_pb2 import Event
from etcdpy.pb.wire import MalformedError

_METHOD: Final = "Watch/Watch"
#: The ID that a `Watcher` gives to its first watch.
_WATCH_ID: Final = 1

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
        self._assembler = RevisionAssembler()
        # The importer's other calls report an outage and limit it, so the watch never gives up.
        self._watcher = Watcher(source.channel, is_persistent=True, connect_s=CALL_TIMEOUT_S)
        options = rpc_pb2.WatchCreateRequest(key=ALL_KEYS, range_end=ALL_KEYS, fragment=True)
        self._watcher.add(options.SerializeToString(), revision + 1)

    def poll(self, timeout_s: float) -> list[Changes]:
        """Return the next revisions, or none after the timeout. Raises: SourceError."""
        end_s = monotonic() + timeout_s
        try:
            while (message := self._watcher.poll(end_s)) is not None:
                if complete := self._handle(rpc_pb2.WatchResponse.FromString(message)):
                    return complete
        except StreamError as error:
            raise self._source.error_of(_METHOD, error.status) from None
        except (DecodeError, MalformedError) as error:
            raise SourceError(f"{self._source.name}: a watch response is invalid") from error
        return []

    def reconnect(self) -> None:
        """Give up the stream. The next `poll` resumes on another member, if there is one."""
        self._watcher.fail_over()

    def _handle(self, response: rpc_pb2.WatchResponse) -> list[Changes]:
        self._source.check_cluster(response.header)
        if response.compact_revision:
            raise overtaken(self._source, self._watcher.position_of(_WATCH_ID) + 1)
        if response.canceled:
            raise self._source.error_of(_METHOD, Status(Code.CANCELED, response.cancel_reason))
        # A new stream sends an incomplete revision again from its beginning.
        if response.created:
            self._assembler = RevisionAssembler()
        return self._assembler.feed(response)

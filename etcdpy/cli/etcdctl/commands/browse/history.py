"""`history`: lists all revisions of a key that have not been compacted.

It uses a watch, because only a watch reports deletions.
"""

import os
import sys
import time
from collections.abc import Iterator
from typing import Final

from etcdpy.base.go.gotext import go_quote
from etcdpy.cli.etcdctl.client.connection import Client, error_of
from etcdpy.cli.etcdctl.client.pages import fetch_range
from etcdpy.cli.etcdctl.errors import NOT_FOUND, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.formats import Output
from etcdpy.cli.etcdctl.output.rows import Row, show_rows, text_for
from etcdpy.client.core.blocking import BlockingStream
from etcdpy.pb.messages.kv import KeyValue
from etcdpy.pb.messages.watch import (
    WatchCreateRequest,
    WatchProgressRequest,
    WatchRequest,
    WatchResponse,
)
from etcdpy.pb.requests import RangeRequest

#: The delay before requesting progress. etcd syncs new watchers every 100 ms, and until then etcd
#: 3.4 responds to a progress request as if there were no past events.
_PROGRESS_DELAY_S: Final = 0.3


def history(invocation: Invocation) -> None:
    """Print all revisions of a key."""
    (key,) = invocation.require_arguments(1, 1, "history command needs one key")
    output = invocation.output
    key_history = KeyHistory(invocation.client, os.fsencode(key))
    show_rows(output, (_row(kv, output) for kv in key_history.revisions()))
    sys.stdout.flush()
    if key_history.compacted:
        print(f"History before revision {key_history.compacted} is compacted", file=sys.stderr)
    if key_history.is_empty:
        raise CtlError(f"there is no revision of key {go_quote(key)}", NOT_FOUND)


class KeyHistory:
    """Reads a key's revisions. `compacted` becomes the compaction revision, or stays 0 if none."""

    def __init__(self, client: Client, key: bytes) -> None:
        self.compacted = 0
        self.is_empty = True
        self._client = client
        self._key = key

    def revisions(self) -> Iterator[KeyValue]:
        """Yield the key's state after each change. Version 0 means a deletion.

        Raises: CtlError.
        """
        response = fetch_range(self._client, RangeRequest(self._key))
        now = response.kvs[0] if response.kvs else KeyValue()
        for kv in self._watch_revisions(exists=bool(now.version)):
            if kv.mod_revision > response.header.revision:
                break
            self.is_empty = False
            yield kv
            if kv.mod_revision == now.mod_revision:
                break

    def _watch_revisions(self, *, exists: bool) -> Iterator[KeyValue]:
        """Yield the key's states from a watch, which never ends if the key exists.

        Raises: CtlError.
        """
        stream = self._watch(revision=1)
        last = KeyValue()
        while True:
            response = self._next_response(stream)
            if response.compact_revision:
                self.compacted = response.compact_revision
                request = RangeRequest(self._key)
                request.revision = self.compacted
                for kv in fetch_range(self._client, request).kvs:
                    last = kv
                    yield last
                # etcd 3.5 ignores progress requests on a stream where a watch has failed.
                stream.cancel()
                stream = self._watch(self.compacted + 1)
            elif response.canceled:
                raise CtlError(response.cancel_reason)
            for event in response.events:
                last = event.kv
                yield last
            is_progress = not (response.events or response.created or response.canceled)
            if is_progress and not exists and not last.version:
                return

    def _watch(self, revision: int) -> BlockingStream:
        request = WatchCreateRequest(key=self._key, start_revision=revision, fragment=True)
        stream = self._client.open("Watch/Watch")
        stream.send(WatchRequest(create_request=request).encode())
        return stream

    def _next_response(self, stream: BlockingStream) -> WatchResponse:
        """Return the next watch response, requesting progress whenever the stream is idle."""
        end_s = time.monotonic() + _PROGRESS_DELAY_S
        while (data := stream.next_message()) is None:
            if stream.status is not None:
                raise error_of(stream.status)
            if time.monotonic() >= end_s:
                stream.send(WatchRequest(progress_request=WatchProgressRequest()).encode())
                end_s = time.monotonic() + _PROGRESS_DELAY_S
            self._client.transport.wait(timeout_s=max(0.0, end_s - time.monotonic()))
        return WatchResponse.read(data)


def _row(kv: KeyValue, output: Output) -> Row:
    if not kv.version:
        line = b"revision %d: deleted" % kv.mod_revision
        return Row(line, {"revision": kv.mod_revision, "type": "DELETE"})
    lease = {"lease": kv.lease} if kv.lease else {}
    line = b"revision %d: version %d" % (kv.mod_revision, kv.version)
    if kv.lease:
        line += b", lease %016x" % kv.lease
    lines = [b"    " + text_for(output, part, "\t") for part in kv.value.split(b"\n")]
    fields = {"revision": kv.mod_revision, "type": "PUT", "version": kv.version}
    return Row(b"\n".join([line, *lines]), {**fields, **lease, "value": kv.value})

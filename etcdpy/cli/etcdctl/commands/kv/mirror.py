"""`make-mirror`: copies keys to another cluster, then keeps replicating their changes.

Source: spec/v3/etcdctl3.md section 12.
"""

import os
import time
from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import Final

from etcdpy.base.progress import Progress
from etcdpy.cli.etcdctl.client.connection import Client, SecurityConfig, error_of
from etcdpy.cli.etcdctl.client.pages import pages
from etcdpy.cli.etcdctl.commands.kv.state_file import StateFile
from etcdpy.cli.etcdctl.errors import INTERRUPTED, ArgumentsError, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.client.core.streams import StreamError, Watcher
from etcdpy.pb.base import V3Request
from etcdpy.pb.interval import prefix_end
from etcdpy.pb.messages.kv import TxnResponse
from etcdpy.pb.messages.watch import Event, WatchCreateRequest, WatchResponse
from etcdpy.pb.requests import DeleteRangeRequest, PutRequest, RangeRequest
from etcdpy.pb.txn import TxnRequest

_REPORT_INTERVAL_S: Final = 30.0


def mirror(invocation: Invocation) -> None:
    """Mirror keys until the command is interrupted."""
    (destination,) = invocation.arguments
    options = invocation.options
    prefix = options.text("prefix")
    dest_prefix = options.text("dest-prefix")
    if dest_prefix and options.is_on("no-dest-prefix"):
        raise ArgumentsError(
            "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one"
        )
    ops_max = options.number("max-txn-ops")
    if ops_max < 1:
        raise ArgumentsError("--max-txn-ops must be at least 1")
    security = SecurityConfig.of(
        cert=options.text("dest-cert"),
        key=options.text("dest-key"),
        cacert=options.text("dest-cacert"),
        is_cleartext=options.is_on("dest-insecure-transport"),
        skips_verification=False,
        user=options.text("dest-user"),
        password=options.text("dest-password"),
    )
    source = invocation.client
    # A mirror runs indefinitely, so it waits for an unavailable cluster to come back.
    source.timeout_s = None
    target = Client([destination], security, None, invocation.channel_options)
    if not dest_prefix and not options.is_on("no-dest-prefix"):
        dest_prefix = prefix
    keys = os.fsencode(f"{prefix} to {dest_prefix} at {destination}")
    state = StateFile(name, keys) if (name := options.text("state")) else None
    _Mirror(
        source, target, os.fsencode(prefix), os.fsencode(dest_prefix), state, ops_max=ops_max
    ).run(options.number("rev"))


def _revision_of(event: Event) -> int:
    return event.kv.mod_revision


class _Mirror:
    """Copies keys from a source to a destination cluster, replacing their prefix."""

    def __init__(
        self,
        source: Client,
        target: Client,
        prefix: bytes,
        dest_prefix: bytes,
        state: StateFile | None,
        *,
        ops_max: int,
    ) -> None:
        self._source = source
        self._target = target
        self._prefix = prefix
        self._dest_prefix = dest_prefix
        self._state = state
        self._ops_max = ops_max
        self._count = 0
        self._report_s = time.monotonic() + _REPORT_INTERVAL_S

    def run(self, start_revision: int) -> None:
        """Copy the keys, then follow their changes. Raises: CtlError.

        The copy is skipped if there is a saved state, or else a `start_revision` above 1.
        """
        saved_revision = self._state.revision if self._state else 0
        revision = saved_revision or max(start_revision - 1, 0)
        if not revision:
            revision = self._copy()
        try:
            self._follow(revision)
        except StreamError as error:
            raise error_of(error.status) from None

    def _copy(self) -> int:
        """Copy all keys as of one revision and return that revision."""
        request = RangeRequest(self._prefix or b"\0", prefix_end(self._prefix))
        progress = Progress(unit="keys", is_transient=True)
        for page in pages(self._source, request):
            self._write(PutRequest(self._key(kv.key), kv.value) for kv in page.kvs)
            progress.advance(len(page.kvs))
        progress.end()
        revision = request.revision or page.header.revision
        if self._state is not None:
            self._state.check(page.header.cluster_id)
            self._state.save(revision)
        return revision

    def _follow(self, revision: int) -> None:
        """Copy all changes after a revision. Raises: CtlError, StreamError."""
        watcher = Watcher(self._source.connect())
        request = WatchCreateRequest(key=self._prefix or b"\0", range_end=prefix_end(self._prefix))
        watcher.add(request.encode(), revision + 1)
        while True:
            if (data := watcher.receive(until_s=self._report_s)) is not None:
                self._apply(WatchResponse.read(data))
            self._report()

    def _apply(self, response: WatchResponse) -> None:
        """Replicate the events of one watch response. Raises: CtlError."""
        if response.canceled:
            if self._state is not None and response.compact_revision:
                self._state.explain_compaction()
            reason = response.cancel_reason or "required revision has been compacted"
            raise CtlError(reason, INTERRUPTED)
        if response.created and self._state is not None:
            self._state.check(response.header.cluster_id)
        for revision, events in groupby(response.events, _revision_of):
            self._write(self._changes(events))
            if self._state is not None:
                self._state.save(revision)

    def _changes(self, events: Iterable[Event]) -> Iterator[V3Request]:
        """Yield the destination's requests for the events of one revision."""
        for event in events:
            key = self._key(event.kv.key)
            yield DeleteRangeRequest(key) if event.type else PutRequest(key, event.kv.value)

    def _write(self, changes: Iterable[V3Request]) -> None:
        """Write changes to the destination in transactions of at most `--max-txn-ops`
        operations.
        """
        left = list(changes)
        self._count += len(left)
        while left:
            request = TxnRequest()
            request.success = list(left[: self._ops_max])
            left = left[self._ops_max :]
            self._target.call("KV/Txn", request.encode(), TxnResponse)

    def _key(self, key: bytes) -> bytes:
        return self._dest_prefix + key[len(self._prefix) :]

    def _report(self) -> None:
        """Periodically print the number of changes copied so far."""
        if time.monotonic() >= self._report_s:
            self._report_s = time.monotonic() + _REPORT_INTERVAL_S
            print(self._count, flush=True)

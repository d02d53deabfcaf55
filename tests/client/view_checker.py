"""Checks that a view has equalled the store at each revision that it has shown."""

import threading
from contextlib import suppress

import etcdpy
from tests.client.blocking_adapter import Blocking
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until


def unwrapped(view):
    """Return the `View` or `AsyncView` itself, which any thread may read."""
    return view.wrapped if isinstance(view, Blocking) else view


class ViewChecker:
    """Create it before the faults, and call `verify` once the cluster is healthy and idle.

    Leaving a `with` block does that too.
    It records the view in each callback, and also from another thread at arbitrary moments.
    """

    def __init__(self, client, prefix):
        self._client = client
        self._prefix = prefix
        self._snapshots = {}  # by identity, so that two different ones of a revision both count
        self._replayed = {}  # what a program knows from the events alone
        self._mismatches = []
        self._is_over = threading.Event()
        self._handle = client.view(prefix, on_change=self._on_change, timeout=DEADLINE_S)
        self.view = unwrapped(self._handle)
        self._sampler = threading.Thread(target=self._sample, daemon=True)
        self._sampler.start()

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        if kind is None:
            assert self.verify()
        self._is_over.set()

    def verify(self):
        """Close the view, and return the number of snapshots that were compared."""
        try:
            wait_until(
                self._has_caught_up, DEADLINE_S, "the view and its events to match the store"
            )
        finally:
            self._is_over.set()
            self._sampler.join()
            self._handle.close()
        assert not self._mismatches
        compared_count = 0
        for snapshot in list(self._snapshots.values()):
            with suppress(etcdpy.CompactedError):
                assert dict(snapshot) == self._read(snapshot.revision), snapshot
                compared_count += 1
        return compared_count

    def _has_caught_up(self):
        return not self.view.is_stale and self._read(None) == self.view.snapshot() == self._replayed

    def _read(self, revision):
        listing = self._client.get_prefix(self._prefix, revision=revision, timeout=DEADLINE_S)
        return {kv.key: kv for kv in listing}

    def _record(self, view):
        snapshot = view.snapshot()
        self._snapshots[id(snapshot)] = snapshot
        return snapshot

    def _sample(self):
        while not self._is_over.wait(0.01):
            self._record(self.view)

    def _on_change(self, view, events):
        replayed = dict(self._replayed)
        for event in events:
            if replayed.pop(event.key, None) != event.prev_kv:
                self._mismatches.append(event)
            if event.type is etcdpy.EventType.PUT:
                replayed[event.key] = event.kv
        if (snapshot := self._record(view)) != replayed:
            self._mismatches.append(snapshot)
        self._replayed = replayed

"""Checks a history against the model, without a search.

The reference watch proposes the events of each revision. The checker trusts none of them: each
revision must be exactly what the model makes of one request, and no request may explain two. Every
response must then match the state at its revision, and revisions must follow real time. Together
that is linearizability, with the revisions as the order.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from itertools import accumulate, islice

from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.kv_pb2 import Event, KeyValue
from tests.harness.process import Kind
from tests.robustness.history import Call, History, Watch, is_progress, show
from tests.robustness.model import Execution, Response, State
from tests.robustness.statuses import COMPACTED, FUTURE, LEASE_GONE

FAULTS_MAX = 5
#: The revision of an empty store.
FIRST_REVISION = 1


def check(history: History, kind: Kind = Kind.ETCDPY) -> None:
    """Raise AssertionError with the first violations in a finished history of such a server."""
    if kind is Kind.ETCD:
        _correct_late_headers(history)
    faults = history.faults[:FAULTS_MAX] or list(islice(_Checker(history).faults(), FAULTS_MAX))
    if faults:
        raise AssertionError("\n".join(faults))


def _correct_late_headers(history: History) -> None:
    """etcd 3.5.30 can confirm a watch with a revision whose events it then sends. We must not."""
    for watch in history.watches:
        responses = [response for _, response in watch.responses]
        if not watch.request.start_revision and len(responses) > 1 and responses[1].events:
            header = responses[0].header
            header.revision = min(header.revision, responses[1].events[0].kv.mod_revision - 1)


class Timeline:
    """The events and the state of each revision up to `last`, according to the reference watch."""

    def __init__(self, history: History) -> None:
        assert history.last is not None, "the workload has not finished"
        self.last: int = history.last.response.header.revision
        # The reference watch has no `prev_kv`, so that only the model supplies them.
        self.events: dict[int, list[Event]] = {}
        self._states: list[State] = [{}]
        received: dict[int, list[Event]] = {}
        for watch in history.reference:
            for _, response in watch.responses:
                for event in response.events:
                    received.setdefault(event.kv.mod_revision, []).append(event)
        self.revisions = sorted(revision for revision in received if revision <= self.last)
        for revision in self.revisions:
            state: dict[bytes, KeyValue] = dict(self._states[-1])
            self.events[revision] = []
            for event in received[revision]:
                old = state.pop(event.kv.key, None)
                self.events[revision].append(Event(type=event.type, kv=event.kv, prev_kv=old))
                if event.type == Event.PUT:
                    state[event.kv.key] = event.kv
            self._states.append(state)

    def is_lease_end(self, revision: int) -> bool:
        """Return whether a revision only deletes a key that has a lease."""
        first, *others = self.events[revision]
        return not others and first.type == Event.DELETE and first.prev_kv.lease != 0

    def state_at(self, revision: int) -> State:
        """Return the keys after `revision`."""
        return self._states[bisect_right(self.revisions, revision)]


class _Highest:
    """The highest of some revisions that were recorded before a given stamp."""

    def __init__(self, stamped: list[tuple[int, int]]) -> None:
        stamped.sort()
        self._stamps = [stamp for stamp, _ in stamped]
        self._highest = [0, *accumulate((revision for _, revision in stamped), max)]

    def before(self, stamp: int) -> int:
        return self._highest[bisect_left(self._stamps, stamp)]


class _Checker:
    def __init__(self, history: History) -> None:
        self._history = history
        self._timeline = Timeline(history)
        answered = [call for call in history.calls if call.response is not None]
        self._seen = _Highest(
            [(call.returned, call.response.header.revision) for call in answered]
            + [(at, each.header.revision) for w in history.watches for at, each in w.responses]
        )
        self._compactions = [
            call
            for call in history.calls
            if isinstance(call.request, rpc.CompactionRequest) and call.status != COMPACTED
        ]
        self._maybe_compacted = _Highest(
            [(0, history.first)] + [(c.called, c.request.revision) for c in self._compactions]
        )
        self._compacted = _Highest(
            [(c.returned, c.request.revision) for c in self._compactions if c.response is not None]
        )

    def faults(self) -> Iterator[str]:
        # Wrong changes make later responses differ, so they are reported first.
        yield from self._change_faults()
        for call in self._history.calls:
            find = self._error_fault if call.response is None else self._response_fault
            if fault := find(call):
                yield f"{fault}: {call}"
        for watch in self._history.watches:
            if watch.responses and (fault := self._watch_fault(watch)):
                yield f"{watch} {fault}"
        for key, ended_s in self._history.ended_s.items():
            if (early_s := self._history.held_until_s[key] - ended_s) > 0:
                yield f"the lease of {key!r} has ended {early_s:.3f} s early"
        if self._history.is_strict:
            yield from self._strict_faults()

    def _strict_faults(self) -> Iterator[str]:
        timeline = self._timeline
        if missing := {*range(FIRST_REVISION + 1, timeline.last + 1)} - {*timeline.revisions}:
            yield f"{len(missing)} revisions have no event, the first being {min(missing)}"
        reads: dict[str, list[Call]] = {}
        for call in self._history.calls:
            if call.response is not None and getattr(call.request, "serializable", False):
                reads.setdefault(call.endpoint, []).append(call)
        for calls in reads.values():
            served = _Highest([(call.returned, call.response.header.revision) for call in calls])
            for call in calls:
                if call.response.header.revision < (known := served.before(call.called)):
                    yield f"the member went back from revision {known}: {call}"

    # Changes

    def _change_faults(self) -> Iterator[str]:
        timeline = self._timeline
        makers = {}
        for call in self._history.calls:
            if call.response is None or not _has_changed(call.response):
                continue
            revision = call.response.header.revision
            if makers.setdefault(revision, call) is not call:
                yield f"two writes have revision {revision}: {makers[revision]} and {call}"
            elif not self._explains(call, revision):
                yield (
                    f"an acknowledged write is lost or changed, or the reference watch is wrong:"
                    f" revision {revision} has {show(*timeline.events.get(revision, []))}"
                    f" after {call}"
                )
        unknown = [
            call
            for call in self._history.calls
            if call.response is None
            and call.status != LEASE_GONE
            and not self._history.is_rejected(call.status)
            and not isinstance(call.request, rpc.RangeRequest | rpc.CompactionRequest)
        ]
        candidates: dict[int, list[Call]] = {}
        assigned: dict[Call, int] = {}
        for revision in timeline.revisions:
            if revision in makers or timeline.is_lease_end(revision):
                continue
            candidates[revision] = [
                call
                for call in unknown
                if self._seen.before(call.called) < revision and self._explains(call, revision)
            ]
            if not _assign(revision, candidates, assigned, set()):
                yield f"no request explains revision {revision}: {show(*timeline.events[revision])}"

    def _explains(self, call: Call, revision: int) -> bool:
        timeline = self._timeline
        execution = Execution(timeline.state_at(revision - 1), revision - 1, call.request)
        return execution.events == timeline.events.get(revision)

    # Responses

    def _response_fault(self, call: Call) -> str | None:
        request = call.request
        response = call.response
        revision = response.header.revision
        before = revision - _has_changed(response)
        seen = self._seen.before(call.called)
        compacted = self._compacted.before(call.called)
        if before < seen and not getattr(request, "serializable", False):
            return f"stale response, because revision {seen} was seen before the call"
        if revision > self._timeline.last:
            return f"the revision later went back to {self._timeline.last}"
        wanted = getattr(request, "revision", 0)
        if wanted > revision:
            return "a future revision was accepted"
        if isinstance(request, rpc.CompactionRequest):
            return f"revision {compacted} was already compacted" if wanted <= compacted else None
        if 0 < wanted < compacted:
            return f"revision {compacted} was already compacted"
        expected = Execution(self._timeline.state_at(wanted or before), before, request).response
        for name in ("cluster_id", "member_id", "raft_term"):
            setattr(expected.header, name, getattr(response.header, name))
        return None if response == expected else f"the model responds {show(expected)}"

    def _error_fault(self, call: Call) -> str | None:
        wanted = getattr(call.request, "revision", 0)
        if wanted and call.status == COMPACTED:
            # A read at the compacted revision works, but a second compaction to it does not.
            needed = wanted + isinstance(call.request, rpc.RangeRequest)
            is_covered = self._maybe_compacted.before(call.returned) >= needed
            return None if is_covered else "no compaction covers the revision"
        if wanted and call.status == FUTURE:
            is_past = wanted <= self._seen.before(call.called)
            return "the revision was seen before the call" if is_past else None
        if call.status == LEASE_GONE and getattr(call.request, "lease", 0):
            return None
        return None if self._history.is_excused(call.status) else "no fault explains this error"

    # Watches

    def _watch_fault(self, watch: Watch) -> str | None:
        (_, created), *responses = watch.responses
        if not created.created or created.canceled or created.events:
            return f"began with {show(created)}"
        start = watch.request.start_revision or created.header.revision + 1
        covered = start - 1  # the watch has received everything up to this revision
        for stamp, response in responses:
            if response.created or response.canceled:
                sent = [c.request.revision for c in self._compactions if c.called < stamp]
                at = response.compact_revision
                if at <= start or (at not in sent and at > self._history.first):
                    return f"received {show(response)}, which no compaction explains"
                continue
            if is_progress(response):
                high = response.header.revision
                if high < covered:
                    return f"was notified of revision {high} when it was already at {covered}"
            else:
                high = response.events[-1].kv.mod_revision
                low = min(event.kv.mod_revision for event in response.events)
                if low <= covered:
                    return f"received an event of revision {low} when it was already at {covered}"
            expected = self._events_between(watch, covered, high)
            received = [e for e in response.events if e.kv.mod_revision <= self._timeline.last]
            if not self._are_equal(watch, received, expected, stamp):
                return (
                    f"went from revision {covered} to {high} with {show(*received)}"
                    f" instead of {show(*expected)}"
                )
            covered = high
        return None

    def _events_between(self, watch: Watch, low: int, high: int) -> list[Event]:
        revisions = self._timeline.revisions
        request = watch.request
        return [
            event
            for revision in revisions[bisect_right(revisions, low) : bisect_right(revisions, high)]
            for event in self._timeline.events[revision]
            if request.key <= event.kv.key < request.range_end
        ]

    def _are_equal(
        self, watch: Watch, received: Sequence[Event], expected: Sequence[Event], stamp: int
    ) -> bool:
        compacted = self._maybe_compacted.before(stamp)

        def matches(event: Event, full: Event) -> bool:
            if watch.request.prev_kv and event == full:
                return True
            may_lack_prev_kv = not watch.request.prev_kv or full.kv.mod_revision <= compacted
            return may_lack_prev_kv and event == Event(type=full.type, kv=full.kv)

        return len(received) == len(expected) and all(map(matches, received, expected, strict=True))


def _has_changed(response: Response | rpc.CompactionResponse) -> bool:
    if isinstance(response, rpc.TxnResponse):
        return any(
            op.HasField("response_put") or op.response_delete_range.deleted
            for op in response.responses
        )
    if isinstance(response, rpc.DeleteRangeResponse):
        return response.deleted > 0
    return isinstance(response, rpc.PutResponse)


def _assign(
    revision: int, candidates: dict[int, list[Call]], assigned: dict[Call, int], tried: set[Call]
) -> bool:
    """Give `revision` a call of its own, and reassign other revisions if necessary.

    This is a bipartite matching. Deletions have no unique value, so several may fit one revision.
    """
    for call in candidates[revision]:
        if call not in tried:
            tried.add(call)
            if call not in assigned or _assign(assigned[call], candidates, assigned, tried):
                assigned[call] = revision
                return True
    return False

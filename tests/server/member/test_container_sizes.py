"""After N and 2N actions that leave no data behind, each container is level or has a limit.

If a new cache fails this test, give it a limit and add it to `LIMITS`.
"""

import asyncio
import time

import bcrypt
import pytest

from etcdpy.base.go.gojson import writer
from etcdpy.http.grpc import local, metrics
from etcdpy.http.grpc import request_head as grpc_head
from etcdpy.http.http2 import hpack
from etcdpy.http.messages import request_head
from etcdpy.http.usage import deletions, latencies, limits, origin, past, table, usage
from etcdpy.mvcc import list_counts
from etcdpy.mvcc.engine.batch import BATCH_VERSIONS
from etcdpy.mvcc.engine.rewriting import DEAD_BYTES_MIN
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.access.v2 import authorizer, store
from etcdpy.server.credentials import passwords
from etcdpy.server.healing.change_checksums import WINDOWS_KEPT
from etcdpy.server.monitoring.metrics import exposition
from etcdpy.tree import history, outages, past_event_paths, watch
from tests.harness.containers import measure
from tests.harness.deadlines import DEADLINE_S
from tests.server.member.mixed_actions import Actions
from tests.server.member.with_flags import running

pytestmark = [pytest.mark.slow, pytest.mark.interpreted]

#: A level container may differ by this many items, such as timers. Keep it below the rounds.
NOISE_COUNT = 4
SNAPSHOT_COUNT = 50
CATCH_UP_COUNT = 10
TOKEN_TTL_S = 300
FLAGS = (
    f"--snapshot-count={SNAPSHOT_COUNT}",
    f"--experimental-snapshot-catchup-entries={CATCH_UP_COUNT}",
    f"--auth-token-ttl={TOKEN_TTL_S}",
    "--bcrypt-cost=4",
    "--client-rate-limit=1000000",
    "--metrics=extensive",
    "--unsafe-no-fsync",
)

#: Compacted versions, of over 8 bytes each, stay in their file until a rewrite is worthwhile.
_DEAD_VERSIONS_MAX = DEAD_BYTES_MIN // 8
#: The containers that may grow, each with the most items that one of them may have.
LIMITS = {
    "AuthStore._path_of": store._READ_MAX,
    "AuthStore._read_permissions": store._READ_MAX,
    "AuthStore._read_role": store._READ_MAX,
    "AuthStore._read_user": store._READ_MAX,
    "CallMetrics.by_version": metrics.VERSIONS_MAX,
    "ChangeChecksums._windows": WINDOWS_KEPT,
    "CredentialCache._users": authorizer.CACHED_CREDENTIALS_MAX,
    "DeletionLog._deletions": deletions.DELETIONS_MAX,
    "DeletionLog._runs": deletions.RUNS_MAX,
    "EventRenderer._bodies": 4 * watch.PENDING_MAX,
    "HeadReader._cache": grpc_head._CACHED_HEADS_MAX,
    "HeadReader._timed": grpc_head._TIMED_HEADS_MAX,
    "HeadReader._usual": request_head._BLOCKS_MAX,
    "History._checksums": history.EVENTS_MAX,
    "History._events": history.EVENTS_MAX,
    "History._large": history.EVENTS_MAX,
    "InProcessServer._heads": local._CACHED_HEADS_MAX,
    "Interval.latencies": len(latencies._BOUNDS_NS),
    "ListCounts._counts": list_counts.COUNTS_MAX,
    # Compacted entries are removed once they are half of the list.
    "LogView._entries": 2 * (SNAPSHOT_COUNT + CATCH_UP_COUNT),
    "Outages.gaps": outages._GAPS_MAX,
    "PastEventPaths.floors": past_event_paths.MARKS_COUNT_MAX,
    "PastEventPaths.marks": past_event_paths.MARKS_COUNT_MAX,
    "QueuedBatch.entries": BATCH_VERSIONS,
    "QueuedBatch.links": BATCH_VERSIONS,
    "QueuedBatch.sub_revisions": BATCH_VERSIONS,
    "QueuedBatch.versions": BATCH_VERSIONS,
    "RateLimiter._buckets": limits.BUCKETS_MAX,
    "Table.rows": table.ROWS_MAX,
    "Usage._history": usage.HISTORY_MAX,
    "Usage._window": usage.WINDOW_TICKS,
    "UserAccounts._by_credential": origin.CREDENTIALS_MAX,
    "UserAccounts._by_name": origin.CREDENTIALS_MAX,
    "VersionFile._dead": _DEAD_VERSIONS_MAX,
    "VersionFile._offsets": _DEAD_VERSIONS_MAX,
    "VersionFile._serials": _DEAD_VERSIONS_MAX,
    "VersionFile._sub_revisions": _DEAD_VERSIONS_MAX,
    "_Resolution.steps": max(kept_s // step_s + 1 for step_s, kept_s in past.RESOLUTIONS_S),
    f"{exposition.__name__}._cached_labels": exposition._cached_labels.cache_info().maxsize,
    f"{hpack.__name__}._STRING_CACHE": hpack._STRING_CACHE_MAX,
    f"{writer.__name__}._encode_seconds": writer._CACHED_SECONDS_MAX,
    f"{writer.__name__}._escape_cached": writer._CACHED_TEXTS_MAX,
    f"{writer.__name__}.encode_time": writer._CACHED_TIMES_MAX,
}


class SkippingLoop(asyncio.SelectorEventLoop):
    """A loop whose clock can skip ahead. A virtual clock would not wait for the disk's threads."""

    skipped_s = 0.0

    def time(self):
        return super().time() + self.skipped_s


@pytest.fixture(autouse=True)
def _cheap_logins_of_unknown_users(monkeypatch):
    monkeypatch.setattr(passwords, "_DUMMY_HASH", bcrypt.hashpw(b"?", bcrypt.gensalt(4)).decode())


async def _run_and_rest(actions, rounds_count):
    await actions.run(rounds_count)
    await actions.compact()
    for _ in range(4):  # all tokens expire, except the one that is used in between
        asyncio.get_running_loop().skipped_s += TOKEN_TTL_S / 3
        await actions.root.call("KV/Range", rpc.RangeRequest(key=b"idle"))


def _find_leaks(before, after):
    """Return the containers that exceed their limit, or have none and have grown."""
    return {
        name: (before[name], size)
        for name, size in after.items()
        if size > LIMITS.get(name, before[name] + NOISE_COUNT)
    }


def _check(path, seed, rounds_count, plant=None, expected=()):
    async def main():
        async with running(path / "d", *FLAGS) as server:
            actions = Actions(server.port, seed)
            member = server.member
            if plant is not None:
                plant(member)
            async with actions.session():
                await _run_and_rest(actions, rounds_count)
                before = measure(member, LIMITS)
                await _run_and_rest(actions, rounds_count)
                until_s = time.monotonic() + DEADLINE_S
                while True:  # until the work in the background has ended
                    after = measure(member, LIMITS)
                    leaks = _find_leaks(before, after)
                    if set(leaks) == set(expected) or time.monotonic() > until_s:
                        break
                    await asyncio.sleep(0.25)
                assert set(leaks) == set(expected), leaks

    with asyncio.Runner(loop_factory=SkippingLoop) as runner:
        runner.run(main())


def test_each_container_is_level_or_within_its_limit(tmp_path):
    _check(tmp_path, seed=1, rounds_count=8)


@pytest.mark.soak
def test_the_caches_fill_up_and_stay_within_their_limits(tmp_path):
    _check(tmp_path, seed=2, rounds_count=100)


def test_a_planted_leak_is_found(tmp_path):
    def plant(member):  # each round renews two new IDs
        lessor = member.lessor
        renew = member.lessor.maybe_extend
        lessor.renewed = set()
        lessor.maybe_extend = lambda id_, now_s: lessor.renewed.add(id_) or renew(id_, now_s)

    _check(tmp_path, seed=3, rounds_count=3, plant=plant, expected=["Lessor.renewed"])

"""Keys that one client deletes one by one are recorded as a run."""

from etcdpy.base.deletion_runs import RUN_GAP_MS
from etcdpy.http.usage.deletions import (
    DELETIONS_MAX,
    KEY_BYTES_MAX,
    LISTED_KEYS_MIN,
    RUNS_MAX,
    Deleter,
    DeletionLog,
)

DELETER = Deleter(("user", "ann", "v3"), "127.0.0.1")


class Log(DeletionLog):
    def __init__(self):
        super().__init__(lambda: self.time_ms)
        self.time_ms = 1000

    def delete(self, prefix, count, pause_ms=0):
        for number in range(count):
            self.time_ms += pause_ms
            self.add_key(DELETER, "v3", prefix + b"%d" % ((number + 5) % count), 50 + number)

    def counts(self, since_ms=0, until_ms=1 << 60):
        return [one.keys_count for one in self.select(since_ms, until_ms)]


def test_a_run_has_its_range_its_start_and_its_duration():
    log = Log()
    log.delete(b"/few/", LISTED_KEYS_MIN - 1)
    log.delete(b"/a/", 10, RUN_GAP_MS)
    first_ms = 1000 + RUN_GAP_MS
    last_ms = log.time_ms
    (run,) = log.select(0, last_ms)
    assert run[:8] == (first_ms, "v3", "OneByOne", b"/a/0", b"/a/9\0", False, 10, 50)
    assert log.counts(last_ms) == log.counts(0, first_ms + 1) == [10]
    assert log.counts(last_ms + 1) == log.counts(0, first_ms) == []
    log.time_ms += RUN_GAP_MS + 1
    log.delete(b"/few/", 1)
    log.delete(b"/a/", 11)
    assert log.counts() == [10, 11]


def test_the_run_that_has_paused_longest_ends_if_there_are_too_many():
    log = Log()
    for others_count, counts in ((0, [10]), (RUNS_MAX - 1, [20]), (RUNS_MAX, [20, 10])):
        for number in range(others_count):
            log.delete(b"/%d-%d/" % (others_count, number), 1)
        log.delete(b"/a/", 10)
        assert log.counts() == counts


def test_a_long_key_widens_the_range():
    log = Log()
    prefix = b"/a/".ljust(KEY_BYTES_MAX, b"x")
    log.delete(prefix, 10)
    assert log.select(0, 2000)[0][3:6] == (prefix, prefix[:-1] + b"y", True)


def test_a_run_displaces_smaller_deletions_from_a_full_record():
    log = Log()
    for _ in range(DELETIONS_MAX):
        log.add(DELETER, "v3", "DeleteRange", (b"a", b"b"), keys_count=2, revision=3)
    log.delete(b"/a/", 10)
    assert sorted(log.counts()) == [2] * (DELETIONS_MAX - 1) + [10]
    log.delete(b"/a/", 1, RUN_GAP_MS + 1)
    assert sorted(log.counts()) == [2] * (DELETIONS_MAX * 3 // 4) + [10]

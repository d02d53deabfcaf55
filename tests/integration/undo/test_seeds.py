"""Fixed seeds. `python -m tests.integration.undo --trace --seeds 1 --first SEED` explains one."""

import pytest

from tests.integration.undo.checking import FOUND_IN_ROWS, check_seed
from tests.integration.undo.shell import Shell

QUICK = {
    "a v2 loop beside a queue and a lock, with an update before one deletion": 6,
    "a v3 prefix with a tab": 25,
    "v2 values overwritten beside a counter": 15,
}
MORE = {
    "a loop ends with registered keys and jobs": 0,
    "a v2 directory gets a TTL, and values are overwritten": 8,
    "ETCDCTL_API=2 is exported": 12,
    "a loop over v3 directories": 14,
    "a lease is revoked": 23,
    "a v2 deployment alternates between directories": 27,
    "a v3 deployment alternates between directories": 28,
    "v2 directories are deleted beside a queue": 29,
    "the owner of a token deletes it after a loop did": 30,
    "a small deployment precedes a large one": 65,
    "deleted tokens outnumber a revoked lease": 80,
    "a worker finishes a job that a loop has deleted": 87,
    "a loop alternates between two directories": 102,
    "a wrong TTL removes a directory, which a later write creates again": 210,
    "programs create the deleted directories again": 288,
    "a setting that is written five times is no counter": 588,
    "a loop deletes a directory that has a wrong TTL": 1139,
    "deleted tokens outnumber an overwritten value": 2151,
}


@pytest.fixture(scope="module")
def shell():
    with Shell() as one:
        yield one


def check(seed, directory, shell, *, unsuggested_count=0):
    result = check_seed(seed, directory, shell)
    print(*map(ascii, "\n".join(result.transcript).split("\n")), sep="\n")
    assert result.failures == []
    assert result.counts[FOUND_IN_ROWS] == unsuggested_count
    # Skipping every key would be no difference that counts as a failure.
    assert any(count for name, count in result.counts.items() if name.startswith("keys restored"))


@pytest.mark.parametrize("seed", QUICK.values(), ids=QUICK)
def test_undo_leaves_the_history_without_the_accident(seed, tmp_path, shell):
    check(seed, tmp_path, shell)


def test_one_overwritten_key_among_ordinary_edits_is_undone_from_its_row(tmp_path, shell):
    check(2112, tmp_path, shell, unsuggested_count=1)


@pytest.mark.parametrize("seed", MORE.values(), ids=MORE)
def test_more_seeds(seed, tmp_path, shell):
    check(seed, tmp_path, shell)

"""The quorum arithmetic agrees with a brute-force implementation."""

from collections.abc import Mapping
from itertools import combinations

from hypothesis import given
from hypothesis import strategies as st

from etcdpy.consensus.quorum import VoteResult, committed_index, majority, vote_result

matches = st.lists(st.integers(0, 20), max_size=9)
ids = st.frozensets(st.integers(1, 12), max_size=9)


def naive_committed_index(found: list[int]) -> int:
    quorums = list(combinations(found, len(found) // 2 + 1)) if found else []
    return max((min(quorum) for quorum in quorums), default=0)


def naive_vote_result(voters: frozenset[int], votes: Mapping[int, bool]) -> VoteResult:
    """Try every possible outcome of the missing votes."""
    if not voters:
        return VoteResult.LOST
    missing = [voter for voter in voters if voter not in votes]
    granted = len([voter for voter in voters if votes.get(voter)])
    outcomes = {(granted + more) * 2 > len(voters) for more in range(len(missing) + 1)}
    if outcomes == {True}:
        return VoteResult.WON
    return VoteResult.LOST if outcomes == {False} else VoteResult.PENDING


@given(matches)
def test_the_committed_index_is_the_highest_that_a_quorum_holds(found: list[int]) -> None:
    assert committed_index(found) == naive_committed_index(found)


@given(ids, st.dictionaries(st.integers(1, 14), st.booleans()))
def test_vote_result_is_won_or_lost_when_no_further_vote_matters(
    voters: frozenset[int], votes: dict[int, bool]
) -> None:
    assert vote_result(voters, votes) is naive_vote_result(voters, votes)


@given(st.integers(1, 50))
def test_any_two_majorities_overlap_and_a_minority_is_no_quorum(count: int) -> None:
    assert 2 * majority(count) > count
    assert 2 * (majority(count) - 1) <= count

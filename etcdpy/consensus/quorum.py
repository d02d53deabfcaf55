"""Quorum arithmetic for elections and the commit index.

This module knows nothing about terms, messages or roles, so tests can compare it with a naive
implementation.
"""

from collections.abc import Collection, Mapping
from enum import IntEnum


class VoteResult(IntEnum):
    """The outcome of an election, given the votes so far."""

    PENDING = 0
    WON = 1
    LOST = 2


def majority(count: int) -> int:
    """Return the quorum size for `count` voters."""
    return count // 2 + 1


def vote_result(voters: Collection[int], votes: Mapping[int, bool]) -> VoteResult:
    """Tally `votes`, which maps member IDs to whether they granted the vote.

    Votes from non-voters are ignored. An election with no voters cannot be won.
    """
    needed = majority(len(voters))
    granted = sum(1 for voter in voters if votes.get(voter, False))
    rejected = sum(1 for voter in voters if not votes.get(voter, True))
    if granted >= needed:
        return VoteResult.WON
    if len(voters) - rejected < needed:
        return VoteResult.LOST
    return VoteResult.PENDING


def committed_index(matches: Collection[int]) -> int:
    """Return the highest index that a quorum has, given the match index of each voter.

    Source: Raft (extended), Figure 2, "Rules for Servers", leaders. The caller checks the term.
    """
    count = len(matches)
    if count == 0:
        return 0
    # The voter at this position and all the voters after it form a majority.
    return sorted(matches)[(count - 1) // 2]

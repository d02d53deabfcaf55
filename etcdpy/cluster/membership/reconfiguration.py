"""Handles requests to add, update, promote and remove members.

Such a request can cost the cluster its quorum, so etcd's strict reconfiguration check runs against
this member's connections before anything is proposed. `conf_changes` applies the committed change.

Source: spec/v2/members.md sections 1, 3.2 and 4.
"""

import asyncio
import logging
import secrets
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace

from etcdpy.base.error_texts import NOT_ENOUGH_STARTED, UNHEALTHY
from etcdpy.base.errors import EtcdError, ReconfigurationError
from etcdpy.cluster.membership.conf_changes import (
    change_to_add,
    change_to_remove,
    change_to_update,
    format_member,
    token_of,
    with_token,
)
from etcdpy.cluster.membership.identity import derive_member_id
from etcdpy.consensus.messages import ConfChange, ConfChangeKind
from etcdpy.consensus.quorum import majority
from etcdpy.tree import stored_membership
from etcdpy.tree.stored_membership import Member, MembershipFailure
from etcdpy.tree.tree import Tree

log = logging.getLogger("etcdpy.etcdserver")

#: How long a member must have been connected to count as healthy, as in etcd.
HEALTHY_AFTER_S = 5.0

_TOKEN_BYTES = 16
TOO_MANY_LEARNERS = "membership: too many learner members in cluster"


@dataclass(eq=False, repr=False)
class Reconfiguration:
    """Proposes the membership changes that this member receives, and waits for their results."""

    tree: Tree
    member_id: int
    submit: Callable[[ConfChange], None]  # proposes to Raft; raises EtcdError if the queue is full
    # Returns how long a peer has been continuously connected, or None if it is not connected.
    active_for_s: Callable[[int], float | None]
    # returns the cause of a timeout, given the request's start in loop time
    explain_timeout: Callable[[float], bytes]
    timeout_s: float
    is_strict: bool
    learners_max: int = 1
    find_unbound: Callable[[ConfChange], int] = lambda _: 0  # as in `admission.find_unbound`
    # Moves leadership away from a member, as `handover.step_aside` does.
    step_aside: Callable[[int], Awaitable[None]] | None = None
    # The changes that were proposed but not yet applied, by token.
    _waiting: dict[bytes, asyncio.Future[MembershipFailure | None]] = field(default_factory=dict)
    # Learners that were proposed but not yet added. They count towards the learner limit.
    _proposed_learners: set[int] = field(default_factory=set)
    # The waiting changes that remove this member.
    _own_removals: list[ConfChange] = field(default_factory=list)

    async def add(self, peer_urls: Sequence[str], *, is_learner: bool = False) -> Member:
        """Add a member that will be reached at `peer_urls`, and return it.

        Raises: ReconfigurationError.
        """
        member_id = derive_member_id(peer_urls, str(int(time.time())))
        member = Member(member_id, tuple(sorted(peer_urls)), is_learner=is_learner)
        if is_learner:
            self._check_learner(member)
        if self.is_strict:
            self._check_addition(member)
        if is_learner:
            self._proposed_learners.add(member_id)
        try:
            await self.propose(change_to_add(member))
        finally:
            self._proposed_learners.discard(member_id)
        return member

    async def update(self, member_id: int, peer_urls: Sequence[str]) -> None:
        """Change a member's peer URLs. Raises: ReconfigurationError."""
        await self.propose(change_to_update(member_id, sorted(peer_urls)))

    def get_learner(self, member_id: int) -> Member:
        """Return the learner with this ID. Raises: ReconfigurationError if there is none."""
        for member in stored_membership.list_members(self.tree):
            if member.id == member_id and member.is_learner:
                return member
            if member.id == member_id:
                raise ReconfigurationError(MembershipFailure.NOT_A_LEARNER.value, member_id)
        raise ReconfigurationError(MembershipFailure.ID_NOT_FOUND.value, member_id)

    async def promote(self, member_id: int) -> None:
        """Promote a learner to a voter. The caller must check that the learner has caught up.

        Raises: ReconfigurationError.
        """
        member = replace(self.get_learner(member_id), is_learner=False)
        if self.is_strict:
            self._check_promotion(member)
        await self.propose(change_to_add(member))

    async def remove(self, member_id: int) -> None:
        """Permanently remove a member, after moving leadership away from it.

        Raises: ReconfigurationError.
        """
        change = change_to_remove(member_id)
        if self.is_strict:
            self._check_removal(member_id)
            self._check_bound(change)  # a rejected request must not change the leader
        if self.step_aside is not None and member_id:
            await self.step_aside(member_id)
        await self.propose(change)

    def confirm_own_removal(self) -> None:
        """Resolve the requests to remove this member, which a peer has reported as removed.

        The leader disconnects a removed follower, which may therefore never apply the change.
        """
        for change in self._own_removals:
            self.applied(change, None)

    def applied(self, change: ConfChange, failure: MembershipFailure | None) -> None:
        """Resolve the request that is waiting for `change`, if there is one."""
        result = self._waiting.pop(token_of(change), None)
        if result is not None and not result.done():
            result.set_result(failure)

    async def propose(self, change: ConfChange) -> None:
        """Commit a change whose effect on the quorum is checked. Raises: ReconfigurationError."""
        if change.member_id == 0:  # not a valid ID, and it cannot be encoded in the log
            raise ReconfigurationError(MembershipFailure.ID_NOT_FOUND.value, 0)
        if self.is_strict:
            self._check_bound(change)
        token = secrets.token_bytes(_TOKEN_BYTES)
        result = self._waiting[token] = asyncio.get_running_loop().create_future()
        began_s = asyncio.get_running_loop().time()
        change = with_token(change, token)
        if change.kind == ConfChangeKind.REMOVE and change.member_id == self.member_id:
            self._own_removals.append(change)
        try:
            self.submit(change)
            failure = await asyncio.wait_for(result, self.timeout_s)
        except TimeoutError:
            cause = self.explain_timeout(began_s).decode()
            raise ReconfigurationError(cause, change.member_id) from None
        except EtcdError as error:
            raise ReconfigurationError(error.cause.decode(), change.member_id) from None
        finally:
            self._waiting.pop(token, None)
            self._own_removals = [
                removal for removal in self._own_removals if removal is not change
            ]
        if failure is not None:
            raise ReconfigurationError(failure.value, change.member_id)

    def _check_learner(self, member: Member) -> None:
        """Reject a learner above the limit. Duplicate URLs are rejected later, when applied.

        The limit is checked only here. Members may have different limits, so a check when the entry
        is applied would make them disagree about the membership.
        """
        known = stored_membership.list_members(self.tree)
        used = {url for other in known for url in other.peer_urls}
        learner_ids = {other.id for other in known if other.is_learner and not other.is_managed}
        count = len(learner_ids | self._proposed_learners)
        if count >= self.learners_max and used.isdisjoint(member.peer_urls):
            raise ReconfigurationError(TOO_MANY_LEARNERS, member.id)

    # The strict reconfiguration check

    def _check_bound(self, change: ConfChange) -> None:
        """Keep the voters as they are while a member's admission is known to only some of them."""
        if unbound := self.find_unbound(change):
            log.warning(
                "member %x has begun to join but has not finished, rejecting a change of member %x",
                unbound,
                change.member_id,
            )
            raise ReconfigurationError(NOT_ENOUGH_STARTED, change.member_id)

    def _check_addition(self, member: Member) -> None:
        """Reject an addition if too few voters are started, or healthy, to form the new quorum."""
        voters = [m for m in stored_membership.list_members(self.tree) if not m.is_learner]
        started = sum(bool(m.name) for m in voters)  # only a member that has started has a name
        # A second member may always be added to a single member, which is how a cluster is rebuilt.
        is_second = started == 1 and len(voters) == 1
        if not member.is_learner and not is_second and started < majority(len(voters) + 1):
            log.warning(
                "not enough started members, rejecting member add %s", format_member(member)
            )
            raise ReconfigurationError(NOT_ENOUGH_STARTED, member.id)
        # The healthy members alone must still form a quorum after the new member is added.
        if len(voters) > 1 and self._count_healthy(voters) < majority(len(voters) + 1):
            log.warning(
                "not healthy for reconfigure, rejecting member add %s", format_member(member)
            )
            raise ReconfigurationError(UNHEALTHY, member.id)

    def _check_promotion(self, member: Member) -> None:
        """Reject a promotion if the started voters would not be a quorum after it."""
        voters = [m for m in stored_membership.list_members(self.tree) if not m.is_learner]
        # Only a member that has started has a name. The promoted learner counts as started.
        started = 1 + sum(bool(m.name) for m in voters)
        if started < majority(len(voters) + 1):
            log.warning("not enough started members, rejecting promote member %x", member.id)
            raise ReconfigurationError(NOT_ENOUGH_STARTED, member.id)

    def _check_removal(self, member_id: int) -> None:
        """Reject the removal of a voter that the remaining members need for a quorum."""
        known = stored_membership.list_members(self.tree)
        if any(m.is_learner for m in known if m.id == member_id):
            return
        voters = [m for m in known if not m.is_learner]
        others = [m for m in voters if m.id != member_id]
        started = sum(bool(m.name) for m in others)
        if started < majority(len(others)):
            log.warning("not enough started members, rejecting remove member %x", member_id)
            raise ReconfigurationError(NOT_ENOUGH_STARTED, member_id)
        is_down = self.active_for_s(member_id) is None
        if is_down and member_id != self.member_id:
            return  # the member is down, so the current quorum does not depend on it
        if self._count_healthy(voters) - 1 < majority(len(voters) - 1):
            log.warning("reconfigure breaks active quorum, rejecting remove member %x", member_id)
            raise ReconfigurationError(UNHEALTHY, member_id)

    def _count_healthy(self, voters: Sequence[Member]) -> int:
        return sum(m.id == self.member_id or self._is_healthy(m.id) for m in voters)

    def _is_healthy(self, member_id: int) -> bool:
        active_s = self.active_for_s(member_id)
        return active_s is not None and active_s > HEALTHY_AFTER_S

"""Membership changes: what the strict reconfiguration check allows, and the result of a change.

Source: spec/v2/members.md sections 1, 3.2 and 4.
"""

import asyncio
from collections.abc import Callable, Coroutine, Mapping

import pytest

from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError, ReconfigurationError
from etcdpy.cluster.membership import admission
from etcdpy.cluster.membership.conf_changes import (
    apply_change,
    change_to_add,
    peer_urls_of,
    token_of,
)
from etcdpy.cluster.membership.reconfiguration import (
    HEALTHY_AFTER_S,
    TOO_MANY_LEARNERS,
    Reconfiguration,
)
from etcdpy.consensus.messages import ConfChange, ConfChangeKind
from etcdpy.tree import stored_membership
from etcdpy.tree.stored_membership import Member, MembershipFailure
from etcdpy.tree.tree import Tree, apply
from tests.harness.virtual_time import run_virtual
from tests.http.peering import bindings_of

TIMEOUT_S = 7.0
ME = 1
URL = ("http://127.0.0.1:99",)
CLUSTER_ID = 9

NOT_ENOUGH_STARTED = "etcdserver: re-configuration failed due to not enough started members"
UNHEALTHY = "etcdserver: unhealthy cluster"

#: Connected for long enough, for too short a time, and not at all.
HEALTHY = HEALTHY_AFTER_S + 0.1
NEW = HEALTHY_AFTER_S - 0.1
DOWN = None


def url_of(member_id: int) -> str:
    return f"http://127.0.0.1:{member_id}"


class Fixture:
    """A cluster member whose log accepts every change."""

    def __init__(
        self,
        connected: Mapping[int, float | None],
        *,
        unstarted: tuple[int, ...] = (),
        learners: tuple[int, ...] = (),
        is_strict: bool = True,
    ) -> None:
        """`connected` gives how long each other member has been connected."""
        self.tree = Tree()
        self.proposed: list[ConfChange] = []
        self.is_answering = True
        self.room: EtcdError | None = None
        for member_id in (ME, *connected):
            member = Member(member_id, (url_of(member_id),), is_learner=member_id in learners)
            assert apply_change(self.tree, change_to_add(member), CLUSTER_ID) is None
            if member_id not in unstarted:
                name = stored_membership.publish(member_id, f"m{member_id}", [], now_ns=0)
                apply(self.tree, name)
        self.reconfiguration = Reconfiguration(
            self.tree,
            ME,
            submit=self._propose,
            active_for_s=connected.get,
            explain_timeout=lambda began_s: b"began at %d" % began_s,
            timeout_s=TIMEOUT_S,
            is_strict=is_strict,
        )

    def _propose(self, change: ConfChange) -> None:
        if self.room is not None:
            raise self.room
        self.proposed.append(change)
        if self.is_answering:
            asyncio.get_running_loop().call_soon(self.commit, change)

    def commit(self, change: ConfChange) -> None:
        self.reconfiguration.applied(change, apply_change(self.tree, change, CLUSTER_ID))

    @property
    def member_ids(self) -> list[int]:
        return [member.id for member in stored_membership.list_members(self.tree)]


async def rejection_of(change: Coroutine[None, None, object]) -> str:
    """Return why a change was rejected, or nothing if it was accepted."""
    try:
        await change
    except ReconfigurationError as error:
        return error.cause
    return ""


# The strict check

ADDITIONS = [
    ({2: HEALTHY, 3: HEALTHY}, (), ""),
    ({2: HEALTHY, 3: NEW}, (), UNHEALTHY),
    ({2: HEALTHY, 3: DOWN}, (), UNHEALTHY),
    ({}, (), ""),  # a single member can always add another
    ({2: HEALTHY}, (), ""),
    ({2: DOWN}, (2,), NOT_ENOUGH_STARTED),  # the second add, before the first has started
    ({2: HEALTHY, 3: HEALTHY}, (3,), NOT_ENOUGH_STARTED),
    ({2: HEALTHY, 3: HEALTHY, 4: HEALTHY}, (4,), ""),
    ({2: HEALTHY, 3: HEALTHY, 4: DOWN}, (4,), ""),
    ({2: HEALTHY, 3: HEALTHY, 4: DOWN}, (), ""),
    ({2: HEALTHY, 3: NEW, 4: DOWN}, (), UNHEALTHY),
    ({2: HEALTHY, 3: HEALTHY, 4: HEALTHY, 5: DOWN}, (), ""),
    ({2: HEALTHY, 3: HEALTHY, 4: DOWN, 5: DOWN}, (), UNHEALTHY),
    ({2: DOWN}, (), UNHEALTHY),
]


@pytest.mark.parametrize(("connected", "unstarted", "refusal"), ADDITIONS)
def test_a_member_is_added_only_to_a_healthy_cluster(
    connected: Mapping[int, float | None], unstarted: tuple[int, ...], refusal: str
) -> None:
    async def main() -> None:
        fixture = Fixture(connected, unstarted=unstarted)
        assert await rejection_of(fixture.reconfiguration.add(URL)) == refusal
        assert len(fixture.proposed) == (0 if refusal else 1)

    run_virtual(main)


def test_the_voters_stay_while_an_admission_is_not_in_the_log() -> None:
    async def main() -> None:
        fixture = Fixture({2: HEALTHY, 3: HEALTHY, 4: HEALTHY}, unstarted=(4,))
        bindings = bindings_of(ME)
        bindings.bind(4, b"store")
        fixture.reconfiguration.find_unbound = lambda change: admission.find_unbound(
            change, stored_membership.list_members(fixture.tree), bindings
        )
        assert await rejection_of(fixture.reconfiguration.add(URL)) == NOT_ENOUGH_STARTED
        assert await rejection_of(fixture.reconfiguration.remove(3)) == NOT_ENOUGH_STARTED
        assert await rejection_of(fixture.reconfiguration.add(URL, is_learner=True)) == ""
        assert await rejection_of(fixture.reconfiguration.remove(4)) == ""

    run_virtual(main)


REMOVALS = [
    (2, {2: HEALTHY, 3: HEALTHY}, (), ""),
    (ME, {2: HEALTHY, 3: HEALTHY}, (), ""),
    (3, {2: HEALTHY, 3: DOWN}, (), ""),  # the dead one of three
    (2, {2: HEALTHY, 3: DOWN}, (), UNHEALTHY),
    (ME, {2: HEALTHY, 3: DOWN}, (), UNHEALTHY),
    (2, {2: NEW, 3: HEALTHY}, (), UNHEALTHY),
    (2, {2: HEALTHY}, (), ""),  # either of two
    (ME, {2: HEALTHY}, (), ""),
    (ME, {}, (), NOT_ENOUGH_STARTED),  # the only one
    (ME, {2: HEALTHY}, (2,), NOT_ENOUGH_STARTED),  # the only one that has started
    (2, {2: DOWN}, (2,), ""),
    (ME, {2: DOWN}, (), UNHEALTHY),
    (2, {2: HEALTHY, 3: HEALTHY, 4: DOWN, 5: HEALTHY}, (), ""),
    (2, {2: HEALTHY, 3: HEALTHY, 4: DOWN, 5: DOWN}, (), UNHEALTHY),
]


@pytest.mark.parametrize(("member_id", "connected", "unstarted", "refusal"), REMOVALS)
def test_a_member_is_removed_only_if_the_others_are_a_quorum(
    member_id: int,
    connected: Mapping[int, float | None],
    unstarted: tuple[int, ...],
    refusal: str,
) -> None:
    async def main() -> None:
        fixture = Fixture(connected, unstarted=unstarted)
        assert await rejection_of(fixture.reconfiguration.remove(member_id)) == refusal
        assert (member_id in fixture.member_ids) is bool(refusal)

    run_virtual(main)


def test_a_learner_does_not_count_and_may_always_be_removed() -> None:
    async def main() -> None:
        fixture = Fixture({2: HEALTHY, 3: DOWN, 4: DOWN}, learners=(3, 4), unstarted=(4,))
        assert await rejection_of(fixture.reconfiguration.add(URL)) == ""
        fixture = Fixture({2: DOWN, 3: DOWN, 4: HEALTHY}, learners=(4,))
        assert await rejection_of(fixture.reconfiguration.remove(4)) == ""

    run_virtual(main)


def test_without_the_check_any_change_is_proposed() -> None:
    async def main() -> None:
        fixture = Fixture({2: DOWN, 3: DOWN}, unstarted=(2, 3), is_strict=False)
        assert await rejection_of(fixture.reconfiguration.add(URL)) == ""
        assert await rejection_of(fixture.reconfiguration.remove(ME)) == ""

    run_virtual(main)


def test_new_urls_are_never_checked() -> None:
    async def main() -> None:
        fixture = Fixture({2: DOWN, 3: DOWN}, unstarted=(2, 3))
        assert (
            await rejection_of(fixture.reconfiguration.update(2, ["http://b:1", "http://a:1"]))
            == ""
        )
        moved = next(m for m in stored_membership.list_members(fixture.tree) if m.id == 2)
        assert moved.peer_urls == ("http://a:1", "http://b:1")

    run_virtual(main)


# The result of a change


def test_a_new_member_id_depends_on_the_urls_and_the_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.cluster.membership.reconfiguration.time.time", lambda: 1795223560.9)

    async def main() -> None:
        fixture = Fixture({})
        added = await fixture.reconfiguration.add(["http://127.0.0.1:22390", "http://10.0.0.9:1"])
        assert added.id == 0xBBA92D4E90DE408C
        assert added.peer_urls == ("http://10.0.0.9:1", "http://127.0.0.1:22390")
        assert peer_urls_of(fixture.proposed[0]) == added.peer_urls
        assert added in stored_membership.list_members(fixture.tree)

    run_virtual(main)


@pytest.mark.parametrize(
    ("change", "refusal"),
    [
        (lambda of: of.add((url_of(2),)), MembershipFailure.PEER_URL_EXISTS),
        (lambda of: of.update(3, (url_of(2),)), MembershipFailure.PEER_URL_EXISTS),
        (lambda of: of.update(77, URL), MembershipFailure.ID_NOT_FOUND),
        (lambda of: of.remove(77), MembershipFailure.ID_NOT_FOUND),
        (lambda of: of.remove(0), MembershipFailure.ID_NOT_FOUND),
        (lambda of: of.update(0, URL), MembershipFailure.ID_NOT_FOUND),
    ],
)
def test_a_change_without_effect_reports_why(
    change: Callable[[Reconfiguration], Coroutine[None, None, object]], refusal: MembershipFailure
) -> None:
    async def main() -> None:
        fixture = Fixture({2: HEALTHY, 3: HEALTHY})
        assert await rejection_of(change(fixture.reconfiguration)) == refusal.value
        assert fixture.member_ids == [1, 2, 3]

    run_virtual(main)


def test_a_removed_id_is_reported_as_removed() -> None:
    async def main() -> None:
        fixture = Fixture({2: HEALTHY, 3: HEALTHY})
        await fixture.reconfiguration.remove(3)
        cause = MembershipFailure.ID_REMOVED.value
        assert await rejection_of(fixture.reconfiguration.remove(3)) == cause
        assert await rejection_of(fixture.reconfiguration.update(3, URL)) == cause

    run_virtual(main)


def test_an_unknown_id_never_reaches_the_log() -> None:
    async def main() -> None:
        fixture = Fixture({2: HEALTHY, 3: HEALTHY})
        await rejection_of(fixture.reconfiguration.remove(0))
        assert fixture.proposed == []

    run_virtual(main)


def test_equal_changes_have_separate_results() -> None:
    async def main() -> None:
        fixture = Fixture({2: HEALTHY, 3: HEALTHY})
        results = [rejection_of(fixture.reconfiguration.remove(3)) for _ in range(2)]
        assert await asyncio.gather(*results) == ["", MembershipFailure.ID_REMOVED.value]

    run_virtual(main)


def test_a_change_from_another_member_completes_no_request() -> None:
    async def main() -> None:
        fixture = Fixture({2: HEALTHY, 3: HEALTHY})
        fixture.is_answering = False
        mine = asyncio.ensure_future(rejection_of(fixture.reconfiguration.remove(3)))
        await asyncio.sleep(0)
        fixture.commit(ConfChange(ConfChangeKind.REMOVE, 3, change_to_add(Member(3, URL)).context))
        await asyncio.sleep(1.0)
        assert not mine.done()
        fixture.commit(fixture.proposed[0])
        assert await mine == MembershipFailure.ID_REMOVED.value

    run_virtual(main)


def test_a_change_that_times_out_may_still_be_applied() -> None:
    async def main() -> None:
        fixture = Fixture({2: HEALTHY, 3: HEALTHY})
        fixture.is_answering = False
        loop = asyncio.get_running_loop()
        began_s = loop.time()
        cause = await rejection_of(fixture.reconfiguration.remove(3))
        assert cause == f"began at {began_s:.0f}"
        assert loop.time() - began_s == pytest.approx(TIMEOUT_S)
        fixture.commit(fixture.proposed[0])
        assert fixture.member_ids == [1, 2]

    run_virtual(main)


def test_a_change_fails_at_once_when_the_log_is_full() -> None:
    async def main() -> None:
        fixture = Fixture({2: HEALTHY, 3: HEALTHY})
        fixture.room = EtcdError(RAFT_INTERNAL, b"etcdserver: too many requests")
        cause = await rejection_of(fixture.reconfiguration.remove(3))
        assert cause == "etcdserver: too many requests"

    run_virtual(main)


def test_a_disconnected_client_does_not_stop_its_change() -> None:
    async def main() -> None:
        fixture = Fixture({2: HEALTHY, 3: HEALTHY})
        fixture.is_answering = False
        removal = asyncio.ensure_future(fixture.reconfiguration.remove(3))
        await asyncio.sleep(0)
        removal.cancel()
        await asyncio.gather(removal, return_exceptions=True)
        assert removal.cancelled()
        fixture.commit(fixture.proposed[0])
        assert fixture.member_ids == [1, 2]

    run_virtual(main)


def test_each_change_has_a_token_of_its_own() -> None:
    async def main() -> None:
        fixture = Fixture({2: HEALTHY, 3: HEALTHY}, is_strict=False)
        await fixture.reconfiguration.add(URL)
        await fixture.reconfiguration.update(2, ["http://b:1"])
        await fixture.reconfiguration.remove(3)
        tokens = {token_of(change) for change in fixture.proposed}
        assert len(tokens) == 3
        assert b"" not in tokens  # the token of a founding member

    run_virtual(main)


# Learners


def test_one_learner_at_a_time_is_added_and_it_needs_no_started_majority() -> None:
    async def main() -> None:
        fixture = Fixture({2: HEALTHY, 3: HEALTHY}, unstarted=(3,))
        changes = fixture.reconfiguration
        assert await rejection_of(changes.add(URL)) == NOT_ENOUGH_STARTED
        assert not await rejection_of(changes.add(URL, is_learner=True))
        assert fixture.proposed[-1].kind is ConfChangeKind.ADD_LEARNER
        assert await rejection_of(changes.add((url_of(5),), is_learner=True)) == TOO_MANY_LEARNERS
        known = await rejection_of(changes.add((url_of(2),), is_learner=True))
        assert known == MembershipFailure.PEER_URL_EXISTS.value

    run_virtual(main)


@pytest.mark.parametrize("limit", [0, 1, 3])
def test_learners_are_added_up_to_the_limit_even_at_the_same_time(limit: int) -> None:
    async def main() -> None:
        changes = Fixture({}).reconfiguration
        changes.learners_max = limit
        additions = [changes.add((url_of(10 + each),), is_learner=True) for each in range(4)]
        refusals = await asyncio.gather(*map(rejection_of, additions))
        assert refusals == [""] * limit + [TOO_MANY_LEARNERS] * (4 - limit)
        assert await rejection_of(changes.add(URL, is_learner=True)) == TOO_MANY_LEARNERS

    run_virtual(main)


@pytest.mark.parametrize(
    ("unstarted", "promoted", "refusal"),
    [
        ((), 4, ""),
        ((), 3, MembershipFailure.NOT_A_LEARNER.value),
        ((), 5, MembershipFailure.ID_NOT_FOUND.value),
        ((2, 3), 4, NOT_ENOUGH_STARTED),
    ],
)
def test_a_promoted_learner_keeps_its_urls(
    unstarted: tuple[int, ...], promoted: int, refusal: str
) -> None:
    async def main() -> None:
        fixture = Fixture({2: HEALTHY, 3: HEALTHY, 4: HEALTHY}, unstarted=unstarted, learners=(4,))
        assert await rejection_of(fixture.reconfiguration.promote(promoted)) == refusal
        if not refusal:
            (member,) = (
                one for one in stored_membership.list_members(fixture.tree) if one.id == promoted
            )
            assert (member.is_learner, member.peer_urls) == (False, (url_of(promoted),))

    run_virtual(main)


# Removing the leader


def test_leadership_moves_before_a_removal_but_not_for_a_rejected_one() -> None:
    async def test() -> None:
        fixture = Fixture({2: HEALTHY, 3: DOWN})
        seen = []

        async def step_aside(member_id: int) -> None:
            seen.append((member_id, len(fixture.proposed)))

        fixture.reconfiguration.step_aside = step_aside
        assert await rejection_of(fixture.reconfiguration.remove(2)) == UNHEALTHY
        await fixture.reconfiguration.remove(3)
        assert seen == [(3, 0)]

    run_virtual(test)


def test_a_member_that_removes_itself_responds_even_if_it_never_applies_the_change() -> None:
    async def test() -> None:
        fixture = Fixture({2: HEALTHY, 3: HEALTHY})
        fixture.is_answering = False
        asyncio.get_running_loop().call_later(1, fixture.reconfiguration.confirm_own_removal)
        removals = (
            rejection_of(fixture.reconfiguration.remove(member_id)) for member_id in (ME, 2)
        )
        own, other = await asyncio.gather(*removals)
        assert own == ""
        assert other.startswith("began at")

    run_virtual(test)

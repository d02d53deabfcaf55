"""Whether a quorum has free disk space, as seen by member 1 of three."""

from etcdpy.cluster.membership.full_disks import (
    ABSENCE_S_MAX,
    FULL_NOTICE,
    NOTICE_EXPIRY_S,
    PAUSED_NOTICE,
    FullDisks,
)

VOTERS = (1, 2, 3)


def test_two_full_members_leave_no_quorum_until_a_notice_expires() -> None:
    disks = FullDisks(1, lambda _: True)
    disks.update(VOTERS, 0.0, is_full=True)
    assert disks.has_quorum_room
    disks.add_notice(2, FULL_NOTICE, 0.0)
    disks.update(VOTERS, 0.0, is_full=True)
    assert (disks.has_quorum_room, disks.full_voters) == (False, {1, 2})
    disks.update(VOTERS, NOTICE_EXPIRY_S, is_full=True)
    assert disks.has_quorum_room


def test_a_full_learner_does_not_count() -> None:
    disks = FullDisks(1, lambda _: True)
    disks.add_notice(4, FULL_NOTICE, 0.0)
    disks.update(VOTERS, 0.0, is_full=True)
    assert disks.has_quorum_room


def test_an_absent_member_matters_only_after_a_delay_and_if_another_is_full() -> None:
    disks = FullDisks(1, lambda member_id: member_id != 3)
    disks.update(VOTERS, 0.0, is_full=True)
    assert (disks.has_quorum_room, disks.is_needed) == (True, True)
    disks.update(VOTERS, ABSENCE_S_MAX + 1, is_full=True)
    assert not disks.has_quorum_room
    disks.update((1, 3), ABSENCE_S_MAX + 1, is_full=False)
    assert disks.has_quorum_room


def test_a_member_is_needed_once_another_has_paused_its_log() -> None:
    disks = FullDisks(1, lambda _: True)
    disks.add_notice(2, FULL_NOTICE, 0.0)
    disks.update(VOTERS, 0.0, is_full=True)
    assert not disks.is_needed
    disks.add_notice(2, PAUSED_NOTICE, 0.0)
    disks.update(VOTERS, 0.0, is_full=True)
    assert disks.is_needed

"""Runs each row of the table in docs/internals/healing.md through `decide`."""

import re

import pytest

from etcdpy.base.errors import RemovedError
from etcdpy.server.healing.join_protocol import WRONG_TOKEN, Loss
from etcdpy.server.start import decision
from etcdpy.server.start.evidence import (
    Backup,
    Evidence,
    Exit,
    Force,
    Found,
    Join,
    Restore,
    Resume,
    Step,
    Store,
    Wait,
)
from tests.harness.process import ROOT
from tests.server.healing.views import CLUSTER_ID, VOTERS, url_of
from tests.server.start.mutants import find_survivors
from tests.server.start.situations import (
    ACCEPTED,
    ADDED,
    ALL_EMPTY,
    ALL_NEW,
    BACKUP,
    DNS_NAME,
    DOWN,
    FINAL,
    FORCE,
    HAS_RUN,
    INVITATION,
    JOIN,
    LISTED,
    NO_BACKUP,
    NO_LEADER,
    PLAIN,
    READ_FLAGS,
    REJECTED,
    REPAIR,
    RESTORING,
    RETIRED,
    SECOND,
    SOLE,
    UNREADABLE,
    URLS,
    VOUCHING,
    among,
    backed_up,
    empty,
    founder,
    lost,
    repairing,
    seen,
)

PAGE = ROOT / "docs/internals/healing.md"

#: By row: its cases. Each has the settings, the evidence, and either the exact decision or a
#: pattern for its representation.
ROWS = {
    "Forced": [
        (FORCE, Evidence(Store(continuing_url="")), "Force"),
        (FORCE, Evidence(Store(None, continuing_url="")), "Force"),
        (FORCE, Evidence(Store(is_waiting=True, continuing_url="")), "Force"),
    ],
    "Usable store": [
        (PLAIN, Evidence(Store()), Resume()),
        (RESTORING, Evidence(Store(had_force_flag=True)), Resume()),
        (FORCE, Evidence(Store(had_force_flag=True)), "previous start had it too"),
        (FORCE, Evidence(Store(None, is_waiting=True)), "has no data yet"),
        (FORCE, Evidence(Store(continuing_url=URLS[1])), f"{URLS[1]} continues the cluster"),
    ],
    "Late mount": [
        (settings, seen(ACCEPTED, has_new_store=True), Wait(step=Step.INSPECT))
        for settings in (PLAIN, JOIN)
    ],
    "Unfinished repair": [(ADDED, seen(request=lost(Loss.DAMAGED)), "start .* --auto-repair")],
    "Conflicting log": [
        (JOIN, seen(ACCEPTED, obstacle="conflict"), Wait("conflict", Step.AWAIT_OPERATOR))
    ],
    "Full disk": [(REPAIR, seen(ACCEPTED, full_disk="/d"), "the disk of /d is full")],
    "Removed": [
        (JOIN, seen(ACCEPTED, REJECTED), RemovedError.__name__),
        (REPAIR, seen(REJECTED, request=lost(Loss.DAMAGED, former_id=1, cluster_id=7)), "removed"),
    ],
    "Accepted": [
        (REPAIR, seen(FINAL, ACCEPTED, has_listened=False), Join(1, CLUSTER_ID, VOTERS, ACCEPTED)),
        (RESTORING, seen(ACCEPTED, VOUCHING, backup=BACKUP), Join(1, CLUSTER_ID, VOTERS, VOUCHING)),
    ],
    "Told to wait": [
        (JOIN, seen(INVITATION, NO_LEADER), Wait("no leader")),
        (REPAIR, seen(NO_LEADER, FINAL, WRONG_TOKEN), Wait("from the leader")),
        (REPAIR, seen(NO_LEADER, WRONG_TOKEN), "another join token"),
        (REPAIR, seen(REJECTED, request=lost(Loss.EMPTY, former_id=1)), Wait(step=Step.FORGET_ID)),
    ],
    "All disks lost": [
        (RESTORING, among(*ALL_EMPTY, backup=BACKUP), Restore(is_unconfirmed=False)),
        (RESTORING, among(*ALL_NEW[:2], empty(3), backup=BACKUP), Restore(is_unconfirmed=False)),
    ],
    "Known cluster": [
        (PLAIN, seen(request=lost(Loss.EMPTY), listed=LISTED), "shows that a cluster has run"),
        (backed_up(SOLE, "restore"), seen(request=lost(Loss.EMPTY), backup=BACKUP), "has run"),
        (REPAIR, seen(DOWN, request=lost(Loss.EMPTY)), "m1 has belonged .* responds"),
        (REPAIR, seen(WRONG_TOKEN, request=lost(Loss.DAMAGED)), "the same --join-token-file"),
        (repairing(SOLE), seen(DOWN, diallers=URLS[1:2]), "m1 has belonged"),
        (JOIN, among(*ALL_NEW[:2], empty(3)), "m3 has belonged .* empty all"),
        (JOIN, among(*ALL_EMPTY, backup=BACKUP), "has a usable store"),
        (backed_up(JOIN), among(lost(Loss.DAMAGED), backup=BACKUP), "m1 has belonged"),
        (backed_up(JOIN), among(*ALL_EMPTY, backup=BACKUP), "'etcdpy restore' for one"),
        (RESTORING, among(*ALL_EMPTY, backup=NO_BACKUP), "has a usable store.*directories.,"),
        (RESTORING, among(*ALL_EMPTY, backup=Backup("/b")), "checking .*LIST_BACKUP"),
        (RESTORING, among(empty(1), backup=BACKUP), "knows of no other member"),
        (backed_up(REPAIR, "restore"), among(*ALL_EMPTY, backup=BACKUP), "has a usable store"),
        (RESTORING, among(*ALL_EMPTY, backup=BACKUP, **RETIRED), "keep them stopped"),
        (RESTORING, among(*ALL_EMPTY[:2], silent={URLS[2]: DOWN}), "recover-quorum.md.,"),
        *(
            (RESTORING, among(*ALL_EMPTY[:2], third, backup=BACKUP, **fields), "directories.,")
            for third in (
                founder(3, loss=Loss.DAMAGED),
                empty(3, old_stores=("a",)),
                empty(3, cluster_id=CLUSTER_ID),
            )
            for fields in ({}, {"unlisted_urls": URLS[2:]})
        ),
    ],
    "Invited": [
        (JOIN, seen(INVITATION, INVITATION), Found(1, VOTERS)),
        (backed_up(JOIN), seen(INVITATION, INVITATION, backup=BACKUP), Found(1, VOTERS)),
    ],
    "No agreement": [
        (JOIN, seen(INVITATION), "not asked yet"),
        (JOIN, seen(INVITATION, DOWN), f"needs all listed members .{URLS[2]}: {DOWN}"),
        (JOIN, among(*ALL_NEW[:2], silent={URLS[2]: DOWN}), "needs all listed members"),
        (JOIN, among(*ALL_NEW, **RETIRED), "keep them stopped and restart this member"),
        (JOIN, among(*ALL_NEW, **RETIRED | {"silent": {url_of(4): WRONG_TOKEN}}), "all listed"),
        (JOIN, seen(*[DOWN] * 5), f"{url_of(4)}: {DOWN}; and 2 more"),
        (JOIN, among(*ALL_NEW[:2], founder(3, size=5)), "m3 has another --join"),
        (JOIN, among(*ALL_NEW[:2], founder(3, seeds=URLS[1:])), "m3 has another --join"),
        (JOIN, among(*ALL_NEW[:2], founder(3, peer_urls=URLS[:0:-1])), "two members have the same"),
        (JOIN, among(*ALL_NEW[:2], founder(3, candidates=URLS[1:])), "it waits for m3;"),
        (JOIN, among(founder(1, seeds=DNS_NAME)), "needs 3 members, and 1 were found"),
        (JOIN, among(*SECOND), "m1 founds the cluster"),
        (backed_up(JOIN), among(*SECOND, backup=NO_BACKUP), "m1 founds.*PAUSE"),
        (RESTORING, among(*SECOND, backup=BACKUP._replace(is_current=False)), "m1 founds.*LIST_"),
        (backed_up(JOIN), among(*SECOND, backup=BACKUP), "has the backup of an earlier cluster"),
        (backed_up(JOIN), among(*SECOND, backup=Backup("/b")), "checking whether /b"),
        (backed_up(JOIN), seen(DOWN, backup=BACKUP), "needs all listed members"),
    ],
    "Dialled beside a backup": [
        (backed_up(SOLE, if_empty), seen(backup=BACKUP, diallers=URLS[1:2]), "has dialled it")
        for if_empty in ("wait", "restore")
    ],
    "Backup unknown": [
        (backed_up(PLAIN), seen(backup=Backup("/b")), "checking whether /b.*LIST_BACKUP"),
        (backed_up(SOLE), seen(backup=NO_BACKUP._replace(is_current=False)), "checking"),
        (backed_up(REPAIR), seen(DOWN, backup=UNREADABLE), Wait("cannot check")),
        (RESTORING, among(*ALL_NEW, backup=UNREADABLE._replace(is_current=False)), "cannot check"),
    ],
    "Backup exists": [
        (backed_up(SOLE), seen(backup=BACKUP), "for one, .*restore-from-backup.md"),
        (backed_up(PLAIN), seen(backup=BACKUP, diallers=URLS[1:2]), "'etcdpy restore' for each"),
        (backed_up(JOIN), among(*ALL_NEW, backup=BACKUP), "'etcdpy restore' for one"),
    ],
    "Listening": [
        (REPAIR, seen(responses=None), Wait()),
        (repairing(SOLE), seen(has_listened=False), Wait()),
        (JOIN, among(*ALL_NEW, has_listened=False), Wait()),
        (JOIN, seen(INVITATION, INVITATION, has_listened=False), Wait()),
        (backed_up(SOLE, "restore"), seen(backup=BACKUP, has_listened=False), Wait()),
    ],
    "Restore ordered": [
        (backed_up(SOLE, "restore"), seen(backup=BACKUP), Restore(is_unconfirmed=True)),
        (backed_up(repairing(SOLE), "restore"), seen(backup=BACKUP), Restore(is_unconfirmed=True)),
        (RESTORING, among(*ALL_NEW, backup=BACKUP), Restore(is_unconfirmed=False)),
        (
            RESTORING,
            among(founder(1, seeds=URLS[:1], candidates=URLS[:1]), backup=BACKUP),
            Restore(is_unconfirmed=True),
        ),
    ],
    "Used ID": [
        (settings, seen(listed=HAS_RUN), "member 1 has already been bootstrapped")
        for settings in (PLAIN, ADDED)
    ],
    "Used ID, with repairs": [
        (settings, seen(DOWN, listed=HAS_RUN), "ASK_FOR_REPLACEMENT")
        for settings in (REPAIR, repairing(ADDED))
    ],
    "Added": [
        (settings, evidence._replace(listed=LISTED), Join(1, CLUSTER_ID, VOTERS))
        for settings, evidence in (
            (ADDED, seen(request=lost(Loss.EMPTY))),
            (backed_up(ADDED), seen(backup=BACKUP)),
            (backed_up(repairing(ADDED)), seen(DOWN, backup=BACKUP, backup_url_error="typo")),
        )
    ],
    "Doubtful backup URL, silent peer": [
        (REPAIR, seen(DOWN, listed=LISTED, backup_url_error="typo"), "because typo")
    ],
    "Doubtful backup URL": [
        (PLAIN, seen(listed=LISTED, backup_url_error="typo"), "typo"),
        (REPAIR, seen(listed=LISTED, backup_url_error="typo"), "typo"),
        (JOIN, among(*ALL_NEW, backup_url_error="typo"), "typo"),
        (JOIN, seen(INVITATION, INVITATION, backup_url_error="typo"), "typo"),
    ],
    "Otherwise": [
        (JOIN, among(*ALL_NEW), f"members=.*{URLS[0]}.*{URLS[1]}.*{URLS[2]}"),
        (backed_up(JOIN), among(*ALL_NEW, backup=NO_BACKUP), "Found"),
        (JOIN, among(*(founder(number, size=2) for number in (1, 2, 3))), f"^(?!.*{URLS[2]})"),
        (JOIN, among(founder(1, seeds=(*DNS_NAME, URLS[0]), candidates=URLS[:1])), "Found"),
        *(
            (settings, evidence._replace(listed=LISTED), Found(1, VOTERS))
            for settings, evidence in (
                (SOLE, seen(has_listened=False, diallers=URLS[1:2])),  # `judge_dial` follows
                (backed_up(SOLE), seen(backup=NO_BACKUP, has_listened=False)),
                (backed_up(SOLE, "new"), seen(backup=BACKUP)),
                (backed_up(PLAIN), seen(backup=BACKUP, is_cluster_running=True)),
                (PLAIN, seen(request=lost(Loss.EMPTY), is_cluster_running=True)),
                (REPAIR, seen(DOWN, INVITATION, diallers=URLS[1:2])),
                (repairing(SOLE), seen()),
            )
        ),
    ],
}


def read_table():
    """Return the class of each row's decision, by the row's name."""
    kinds = {kind.__name__: kind for kind in (Resume, Force, Found, Join, Restore, Wait, Exit)}
    section = PAGE.read_text().partition("\n## The decision\n")[2].partition("\n#")[0]
    rows = re.findall(r"^\| ([^|]+) \|.*\| `(\w+)`[^|]*\|$", section, re.MULTILINE)
    return {name: kinds[kind] for name, kind in rows}


TABLE = read_table()


def check_row(name):
    for number, (settings, evidence, expected) in enumerate(ROWS[name]):
        found = decision.decide(settings, evidence)
        assert type(found) is TABLE[name], (number, found)
        if isinstance(expected, str):
            assert re.search(expected, repr(found)), number
        else:
            assert found == expected, number


def check_lookups():
    for settings in (PLAIN, ADDED, REPAIR):
        assert decision.decide(settings, seen(DOWN)) == READ_FLAGS
    assert decision.decide(FORCE, Evidence(Store())) == Wait(step=Step.ASK_PEERS)
    assert not decision.is_chosen(PLAIN, Store())


def check_memory():
    assert decision.knows_of_cluster(JOIN, seen(NO_LEADER))
    assert not decision.knows_of_cluster(JOIN, seen(NO_LEADER._replace(cluster_id=0)))
    assert decision.is_candidate(JOIN, seen(DOWN))
    assert not decision.is_candidate(JOIN, seen(INVITATION))


def test_the_table_and_the_cases_have_the_same_rows():
    assert list(TABLE) == list(ROWS)


@pytest.mark.parametrize("name", ROWS)
def test_a_row_of_the_table(name):
    check_row(name)


def test_the_flags_are_looked_up_before_they_are_followed():
    check_lookups()


def test_only_a_cluster_that_has_run_is_remembered_and_only_joiners_are_candidates():
    check_memory()


def test_the_cases_catch_a_mutant_of_each_rule():
    def check_all():
        check_lookups()
        check_memory()
        for name in ROWS:
            check_row(name)

    assert find_survivors(decision, check_all) == []

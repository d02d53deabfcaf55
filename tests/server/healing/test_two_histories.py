"""Where two histories meet, a member deletes old files, joins or founds only on proof."""

import pytest

from etcdpy.server.healing.continuity import KnownStores
from etcdpy.server.healing.join_protocol import JoinResponse, Verdict
from etcdpy.tree.lost_stores import label_of
from etcdpy.tree.stored_membership import Removal
from tests.cli.salvage.checking import Contents, salvage
from tests.harness.healing import (
    KEYS,
    HealingCluster,
    check_replaced,
    damage_log,
    keys_of,
    wait_for_reason,
    wipe,
    write_keys,
)
from tests.integration.storage.damage import read_files
from tests.server.healing.states import FEW_ENTRIES, damage_snapshots
from tests.server.healing.views import VOTERS, request_of, view_of

UNKNOWN_STORE = "save its data with 'etcdpy salvage'"
NO_FOUNDING = "has belonged to a cluster"


def salvaged_keys(directory, path):
    outcome = salvage(directory, path, "--assume-no-auth")
    return {key.decode() for key in Contents.of_file(outcome.path).keys}


def test_a_damaged_member_does_not_join_a_cluster_that_was_founded_again(tmp_path):
    with HealingCluster(tmp_path, 3, steady=False) as cluster:
        a, b, c = cluster.start().members
        assert keys_of(a) == KEYS
        cluster.close()
        damage_log(a)
        before = read_files(a.data_dir / "member" / "log")
        for member in (b, c):
            wipe(member)
            member.options += ("--if-empty=new",)
        cluster.restart([b, c])
        a.launch()
        wait_for_reason(a, UNKNOWN_STORE)
        a.stop()
        assert read_files(a.data_dir / "member" / "log") == before
        assert salvaged_keys(a.data_dir, tmp_path / "db") >= {*KEYS[1:]}


@pytest.mark.slow
def test_empty_members_found_no_cluster_beside_one_that_waits_for_a_snapshot(tmp_path):
    with HealingCluster(tmp_path, 3, *FEW_ENTRIES, steady=False) as cluster:
        a, b, c = cluster.start().members
        c.stop()
        later = [f"/key/{number}" for number in range(20, 45)]
        write_keys(a, later)
        cluster.close()
        cluster.restart([a, b])  # a restart drops the entries that a snapshot covers
        cluster.restart()
        c.wait_for_log("finished applying incoming snapshot")
        cluster.close()
        damage_snapshots(c)
        a.data_dir.rename(tmp_path / "disk")
        wipe(b)
        c.launch()
        wait_for_reason(c, "waits for a peer's snapshot")
        for member in (a, b):
            member.launch()
        for member in (a, b):
            wait_for_reason(member, "has the data of a cluster")

        wipe(a)
        (tmp_path / "disk").rename(a.data_dir)
        a.launch()
        check_replaced(cluster, b, KEYS + later)


@pytest.mark.slow
def test_evidence_of_a_cluster_outlasts_a_restart_until_all_directories_are_emptied(tmp_path):
    with HealingCluster(tmp_path, 3, steady=False) as cluster:
        a, b, c = cluster.start().members
        assert keys_of(a) == KEYS
        cluster.close()
        damage_log(a)
        a.launch()
        wait_for_reason(a, NO_FOUNDING)
        for member in (b, c):
            wipe(member)
            member.launch()
            wait_for_reason(member, NO_FOUNDING)
        cluster.close()
        for member in (b, c):
            member.launch()
        for member in (b, c):
            wait_for_reason(member, NO_FOUNDING)
        assert salvaged_keys(a.data_dir, tmp_path / "db") >= {*KEYS[1:]}

        for member in cluster.members:
            wipe(member)
        cluster.start()
        assert [keys_of(member) for member in cluster.members] == 3 * [KEYS]


OLD = b"old store's ID.."


@pytest.mark.parametrize(
    ("removal", "lost", "number", "is_rejected"),
    [
        ("", [], 9, True),
        ("", [], 1, False),  # an operator has added its URL again
        ("", [label_of(OLD)], 9, False),  # a recovery has given it up
        (Removal.EVICTED, [], 9, False),
    ],
)
def test_only_an_operators_removal_keeps_a_damaged_store_out(removal, lost, number, is_rejected):
    known = KnownStores.of(view_of(*VOTERS)._replace(removals={9: removal}), {9: OLD}, lost)
    request = request_of(number)._replace(unverified_store=label_of(OLD))
    response = known.review(request, JoinResponse(Verdict.WAIT))
    assert (response.verdict is Verdict.REJECTED) is is_rejected


@pytest.mark.parametrize(
    ("removals", "lost", "is_continued"),
    [
        ({9: Removal.REPLACED}, [], True),
        ({9: Removal.EVICTED}, [], True),
        ({9: Removal.EVICTED}, [label_of(OLD)], False),
        ({9: ""}, [], False),
        ({}, [], False),  # a process that has only dialled this member
    ],
)
def test_only_an_automatic_removal_continues_a_store(removals, lost, is_continued):
    known = KnownStores.of(view_of()._replace(removals=removals), {9: OLD}, lost)
    request = request_of(1)._replace(old_stores=(label_of(OLD),))
    assert known.review(request, JoinResponse(Verdict.ACCEPTED)).is_continued is is_continued
    unreadable = request._replace(old_stores=(label_of(OLD), ""))
    assert not known.review(unreadable, JoinResponse(Verdict.ACCEPTED)).is_continued

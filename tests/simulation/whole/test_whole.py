"""The whole-member simulator is deterministic, and its checker detects a broken product."""

import re

import pytest

from tests.simulation.whole import directed
from tests.simulation.whole.launch import BROKEN, find_violation, simulate

#: A member joins any cluster, and then deletes its old files.
CARELESS = """
from etcdpy.server.healing.continuity import KnownStores, JoinResponse
KnownStores.review = lambda _self, _request, outcome: (
    outcome._replace(is_continued=True) if isinstance(outcome, JoinResponse) else outcome
)
from etcdpy.server.healing.old_files import OldFiles
OldFiles._compare = lambda *_: ""
"""
#: An empty majority creates a cluster, which lacks the writes of the remaining member.
IMPATIENT = """
from etcdpy.cluster.membership import admission
admission.find_missing_founders = lambda *_: set()
"""
#: A candidate sees no other one, and every fifth write reports a timeout after its execution.
HASTY = """
from itertools import count
from etcdpy.http.grpc.methods import RpcError
from etcdpy.server.v3.concurrency import recipes
from etcdpy.server.v3.context import Proposal
recipes.END = b"/0"
finish, numbers = Proposal.finish, count(1)
Proposal.finish = lambda self, result: (
    finish(self, result) if next(numbers) % 5 else self.call.fail_with_error(RpcError(4, "late"))
)
"""
#: A waiting candidate never wakes.
DEAF = """
import asyncio
from etcdpy.server.v3.concurrency.recipes import InternalClient
async def watch(*_):
    yield await asyncio.Future()
InternalClient.watch = watch
"""
#: A restore runs this statement once it has written the data.
AFTER_RESTORE = """
import time
from etcdpy.server.start.backup import BackupSource, log
def restore(*arguments, restore=BackupSource._restore):
    detail = restore(*arguments)
    {}
    return detail
BackupSource._restore = restore
"""
#: Defects of the v2 store, by the violation that each causes.
V2_DEFECTS = {
    "but its next event is None": "paths.PastEventPaths.last_index = lambda *_: 1 << 60",
    ", and not Change": "history.History.covers = lambda *_: True",
    "for outages of": "expiry.Expiry.postpone = lambda *_: False",
    "s overdue": "outages.GAP_NS_MIN = 0",
}
#: Defects of `after`, likewise.
AFTER_DEFECTS = {
    "got the stale index": (  # the wait begins without a quorum read
        "api = keys_api.Dispatcher; run = api.dispatch; api.dispatch = lambda self, plan, exchange:"
        " (self._run_if_allowed(plan, exchange) if getattr(plan, 'after', 0)"
        " else run(self, plan, exchange))"
    ),
    "do not reach the last state": "waiting.ChangeWait.wake = lambda _: None",
    "but the state was": "listing_body.SharedBodies._is_outdated = lambda *_: False",
}
#: The modules that the defects of resending change.
RESENDING = """
from types import SimpleNamespace
from etcdpy.base.system import tcp_options
from etcdpy.cluster.apply.applier import EntryApplier
from etcdpy.consensus import proposals, replication, resending
from etcdpy.http.http1.connection import Connection
"""
#: A member learns of a client's half-close only from the kernel.
UNREAD_EOF = "Connection.has_input_ended = lambda _: False"
#: As on macOS, and for a Unix socket.
NO_TCP_INFO = "tcp_options.is_closed_by_peer = lambda *_: False"
PLAIN_FAILOVER = "resending.writes_survive_a_killed_leader"
SNAPSHOT_FAILOVER = "resending.snapshots_and_duplicated_messages_repeat_no_write"
#: The run, the violation and the code of each defect of resending.
RESENDING_DEFECTS = {
    "no resend": (
        PLAIN_FAILOVER,
        "has failed at a surviving member",
        "resending.requeue_lost = resending.forget_all",
    ),
    "no proof of loss": (
        PLAIN_FAILOVER,
        "was applied 2 times",
        "resending.has_lost = resending.is_holding",
    ),
    "no hold": (
        PLAIN_FAILOVER,
        "applied out of order",
        "holds, remember = resending.is_holding, resending.remember\n"
        "resending.remember = lambda state, *rest: not holds(state) and remember(state, *rest)\n"
        "resending.is_holding = resending.has_lost",
    ),
    "departed client": (
        PLAIN_FAILOVER,
        "was applied after its client gave up",
        "EntryApplier._is_awaited = lambda *_: True",
    ),
    "unnoticed half-close": (
        PLAIN_FAILOVER,
        "half_close_v2 at m. was applied after",
        f"{UNREAD_EOF}; {NO_TCP_INFO}",
    ),
    "resend after a snapshot": (
        SNAPSHOT_FAILOVER,
        "was applied 2 times",
        "replication.resending = SimpleNamespace(forget_all=lambda _: None)",
    ),
    "duplicated forward": (
        SNAPSHOT_FAILOVER,
        "was applied 2 times",
        "proposals.FORWARDS_ACCEPTED_MAX = 0",
    ),
}
#: A seed with v2 clients, a short history and a long pause.
V2_SEED = "7203"
#: A seed whose history of five events is shorter than the pauses of its watchers.
SHORT_HISTORY_SEED = "9"
#: A seed with v2 clients, in which the leader is cut off.
AFTER_SEED = "33"
#: A short seed of `stalls`, with one voter.
STALLS_SEED = "15"
#: A seed with a past, whose open cluster gets `--root-password-file` later. It is also the seed
#: that shows that logins are deterministic.
PASSWORD_SEED = "1"


@pytest.mark.soak
def test_the_same_seed_gives_the_same_trace():
    runs = [simulate(*order) for order in (("1", "2", "15"), ("15", "2", "1"))]
    assert [run.returncode for run in runs] == [0, 0], runs
    first, second = (dict(re.findall(r"(\d+): trace (\w+)", run.stdout)) for run in runs)
    assert first == second
    assert first["1"] != first["2"]


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("run_name", "limit"),
    [
        ("limits.undecided_votes_outlast_the_requests", "excused failures in failovers"),
        ("limits.a_clone_of_the_leader_displaces_it", "a clone has taken the member's place"),
        ("637523485", "a member lists only retired peers"),  # and then loses its disk
        ("procedures.a_resize_follows_a_repair_in_place", "a resize after a repair in place"),
        (
            "limits.an_old_majority_writes_to_the_backup_of_a_recovered_cluster",
            "a timeline is chosen",
        ),
    ],
)
def test_a_documented_limit_is_no_violation(run_name, limit):
    run = simulate(run_name)
    assert run.returncode == 0, run.stdout
    assert limit in run.stdout


#: Scenarios that show a fault of the product which is not fixed yet. Timing decides their result.
#: CI fails for each one that `tests/harness/skips.py` does not expect.
OPEN_FAULTS = {
    "links.a_leader_keeps_its_term_while_its_links_are_full_for_minutes": (
        "a leader can lose its term on full links of 16 kbit/s"
    ),
}
HEAVY_SCENARIOS = {
    "backup_checks.a_backup_is_read_back_soon_after_a_long_outage",
    "backup_checks.late_listings_and_an_idle_cluster_are_no_problem",
    "backup_checks.the_leader_ships_to_its_own_disk",
    "empty_members.a_standby_names_the_remedy_for_a_lost_quorum",
    "founders.an_empty_majority_of_five_waits_although_it_repairs_itself",
    "full_disks.a_member_without_room_for_a_snapshot_keeps_its_id",
    "late_writes.a_rare_v3_writer_gives_up_before_the_member",
    "late_writes.a_single_member_is_slow_for_a_rare_v2_writer",
    "late_writes.mistakes_an_election_and_a_past_outage_are_no_problem",
    "late_writes.syncs_of_four_seconds_fail_v2_writes",
    "leases.renewals_pass_a_large_delete_and_a_large_revocation",
    "links.a_follower_catches_up_with_one_copy",
    "links.a_leader_keeps_its_term_on_full_links_of_128_kbit_s",
    "links.a_leader_keeps_its_term_while_its_links_are_full_for_minutes",
    "links.a_snapshot_arrives_on_a_very_narrow_link",
    "links.only_an_overloaded_leader_excuses_slow_followers",
    "passwords.a_changed_password_survives_a_late_proposal_and_a_restart",
    "passwords.a_late_proposal_replaces_no_password_and_different_ones_are_logged",
    "recoveries.a_lost_member_names_the_cluster_that_dials_it",
    "recoveries.learners_of_two_forced_clusters_can_be_recovered",
    "stalls.the_leader_recovers_before_three_of_its_followers",
    "status_checks.the_check_is_true_while_all_syncs_take_seconds",
    "status_checks.the_check_is_true_while_the_leader_lacks_the_share",
    "writers.a_small_write_passes_v2_writers_at_a_follower",
}
SCENARIOS = [
    pytest.param(name, marks=pytest.mark.heavy if name in HEAVY_SCENARIOS else pytest.mark.slow)
    for name in directed.list_names()
]


@pytest.mark.parametrize("name", SCENARIOS)
def test_directed_scenario(name):
    violation = find_violation(name)
    if violation and name in OPEN_FAULTS:
        pytest.xfail(OPEN_FAULTS[name])
    assert not violation, f"repeat: python -m tests.simulation.whole --trace {name}"


@pytest.mark.soak
def test_the_checker_notices_an_election_that_does_not_wait_for_all_voters():
    name = "old_copies.an_old_copy_and_a_lagging_member_wait_for_the_third"
    defect = "from etcdpy.consensus import election; election._awaits_all_voters = lambda _: False"
    run = simulate(name, program=("-c", BROKEN.format(defect)))
    assert "an old copy has lost the writes" in run.stdout, run


@pytest.mark.soak
def test_the_checker_notices_the_deletion_of_the_last_copy():
    case = "auto-repair:empty,empty,damaged"
    assert not find_violation(case)
    run = simulate(case, program=("-c", BROKEN.format(IMPATIENT + CARELESS)))
    assert "the last copy of the acknowledged writes" in run.stdout, run


@pytest.mark.soak
def test_a_rollback_does_not_excuse_the_deletion_of_the_last_copy():
    name = "recoveries.a_damaged_member_keeps_the_writes_that_two_old_copies_lack"
    run = simulate(name, program=("-c", BROKEN.format(CARELESS)))
    assert re.search("the last copy of .* was deleted", run.stdout), run


@pytest.mark.soak
@pytest.mark.parametrize(
    ("statement", "is_violation"),
    [("time.sleep(5)", False), ("log.warning('the member is restoring its cluster from /')", True)],
    ids=["peers quote a slow restore", "a restore begins beside data"],
)
def test_the_checker_tells_a_restore_from_its_quotation(statement, is_violation):
    name = "procedures.a_backup_is_restored_after_a_token_change_and_the_loss_of_all_disks"
    run = simulate(name, program=("-c", BROKEN.format(AFTER_RESTORE.format(statement))))
    assert ("restores the backup, although" in run.stdout) == is_violation, run
    assert run.returncode == is_violation, run


@pytest.mark.soak
def test_the_checker_notices_reckless_advice():
    defect = (
        "from etcdpy.server.healing import continuity;"
        " continuity._UNKNOWN_STORE = 'remove its data directory'"
    )
    program = ("-c", BROKEN.format(IMPATIENT + defect))
    run = simulate("auto-repair:empty,empty,damaged", program=program)
    assert "advises destroying the last copy" in run.stdout, run


@pytest.mark.soak
def test_the_checker_notices_two_holders_and_a_repeated_write():
    assert not find_violation(STALLS_SEED)
    run = simulate(STALLS_SEED, program=("-c", BROKEN.format(HASTY)))
    for text in ("/lock has two", "/election has two", "not the oldest", "more than once"):
        assert text in run.stdout, run


@pytest.mark.soak
@pytest.mark.parametrize("violation", V2_DEFECTS)
def test_the_checker_notices_wrong_v2_watches_and_ttls(violation):
    modules = "expiry, history, outages, past_event_paths as paths"
    defect = f"from etcdpy.tree import {modules}; {V2_DEFECTS[violation]}"
    run = simulate(V2_SEED, SHORT_HISTORY_SEED, program=("-c", BROKEN.format(defect)))
    assert violation in run.stdout, run


@pytest.mark.soak
def test_the_checker_notices_members_that_trust_their_own_clocks():
    defect = (
        "from etcdpy.cluster.membership.cluster_clock import ClusterClock;"
        " ClusterClock.is_shared = property(lambda _: True, lambda *_: None)"
    )
    violations = {
        "clocks.a_follower_falls_behind": "before its expiration",
        "clocks.the_leader_jumps_ahead": "before its expiration",
        "clocks.a_follower_jumps_ahead": "overdue",
    }
    run = simulate(*violations, program=("-c", BROKEN.format(defect)))
    for name, violation in violations.items():
        assert re.search(f"{name} FAILED: .* s {violation}", run.stdout), run


@pytest.mark.soak
@pytest.mark.parametrize("violation", AFTER_DEFECTS)
def test_the_checker_notices_a_wrong_read_with_after(violation):
    imports = "from etcdpy.server.v2 import keys_api, listing_body, waiting"
    defect = f"{imports}; {AFTER_DEFECTS[violation]}"
    # A missed wake-up shows only if a read is waiting when the run makes its last change.
    seed = V2_SEED if violation == "do not reach the last state" else AFTER_SEED
    run = simulate(seed, program=("-c", BROKEN.format(defect)))
    assert violation in run.stdout, run


@pytest.mark.soak
def test_the_checker_notices_a_member_that_serves_before_it_has_a_password():
    defect = (
        "from etcdpy.server.member.servers import Servers; start = Servers.start\n"
        "async def start_early(self, listeners):\n"
        "    await start(self, listeners); self.clients.set_ready()\n"
        "Servers.start = start_early"
    )
    run = simulate(PASSWORD_SEED, program=("-c", BROKEN.format(defect)))
    assert "has reached the keys through" in run.stdout, run


@pytest.mark.soak
def test_the_checker_notices_a_lock_that_no_client_gets():
    run = simulate(STALLS_SEED, program=("-c", BROKEN.format(DEAF)))
    assert "does not get /lock after the faults" in run.stdout, run


@pytest.mark.soak
@pytest.mark.parametrize("defect", RESENDING_DEFECTS)
def test_the_checker_notices_a_broken_rule_of_resending(defect):
    name, violation, code = RESENDING_DEFECTS[defect]
    run = simulate(name, program=("-c", BROKEN.format(RESENDING + code)))
    assert re.search(violation, run.stdout), run


@pytest.mark.slow
@pytest.mark.parametrize("name", [PLAIN_FAILOVER, SNAPSHOT_FAILOVER])
def test_writes_survive_a_failover_exactly_once(name):
    assert not find_violation(name), f"repeat: python -m tests.simulation.whole --trace {name}"


@pytest.mark.slow
def test_the_state_of_its_socket_shows_that_a_client_has_left():
    run = simulate(PLAIN_FAILOVER, program=("-c", BROKEN.format(RESENDING + UNREAD_EOF)))
    assert run.returncode == 0, run


@pytest.mark.slow
def test_an_eof_shows_that_a_client_has_left():
    run = simulate(PLAIN_FAILOVER, program=("-c", BROKEN.format(RESENDING + NO_TCP_INFO)))
    assert run.returncode == 0, run

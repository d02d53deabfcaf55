"""What a new store waits for."""

from etcdpy.cluster.peers.protocol import Report
from etcdpy.server.settings.flags.healing import IfEmpty
from etcdpy.server.start import founding
from etcdpy.server.start.founding import Admit, Await, Claims
from tests.server.start.mutants import find_survivors
from tests.server.start.situations import JOIN, PLAIN, REPAIR


def claims(*senders, claimant_ids=(), is_blank=True):
    reports = [Report(sender, is_blank, is_recorded=True) for sender in senders]
    return Claims(1, (1, 2, 3), claimant_ids, reports)


def check_claims():
    assert founding.judge_claims(PLAIN, claims(2, 3)) == Admit()
    assert founding.judge_claims(PLAIN, claims(2)) == Await({3})
    assert founding.judge_claims(JOIN, claims()) == Await()
    assert founding.judge_claims(JOIN, claims(2)) == Admit()
    assert founding.judge_claims(PLAIN._replace(if_empty=IfEmpty.NEW), claims(2)) == Admit()
    assert founding.judge_claims(PLAIN, claims(2, claimant_ids=(2, 3), is_blank=False)) == Admit()


def check_listening():
    assert founding.listens_before_store(JOIN, knows_peers=True)
    assert founding.listens_before_store(REPAIR, knows_peers=False)
    assert not founding.listens_before_store(REPAIR, knows_peers=True)
    assert founding.listens_before_admission(PLAIN, is_new_store=True)
    assert founding.listens_before_admission(REPAIR, is_new_store=False)
    assert not founding.listens_before_admission(REPAIR, is_new_store=True)


def test_a_new_cluster_needs_all_initial_members_unless_they_have_agreed_or_a_person_says_so():
    check_claims()


def test_a_member_listens_for_former_peers_once():
    check_listening()


def test_the_cases_catch_a_mutant_of_each_rule():
    assert find_survivors(founding, lambda: (check_claims(), check_listening())) == []

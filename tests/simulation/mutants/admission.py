"""Defects in binding member IDs to stores, and in admitting empty stores."""

from collections.abc import Collection, Iterable

from etcdpy.cluster.membership import admission
from etcdpy.cluster.membership.admission import View
from etcdpy.cluster.peers.bindings import Bindings
from etcdpy.cluster.peers.protocol import Handshake, Report
from etcdpy.server.bootstrap import admission_state, bootstrap
from etcdpy.store.markers.peer_records import AdmissionState, Records
from tests.simulation.mutants.harness import Patches, mutant


@mutant("member ID accepted with another store")
def any_store_accepted(patches: Patches) -> None:
    patches.replace(Bindings, "expected", lambda self, member_id: b"")
    patches.replace(admission, "_reject_if_started", lambda member: None)


@mutant("peer's store not recorded on disk")
def record_not_saved(patches: Patches) -> None:
    patches.replace(Bindings, "save", lambda self: None)


@mutant("peer's store recorded although the peer rejects the handshake")
def recorded_by_one_side(patches: Patches) -> None:
    before = Bindings.accept

    def accept(self: Bindings, handshake: Handshake) -> None:
        self.bind(handshake.sender, handshake.store_id)
        before(self, handshake)

    patches.replace(Bindings, "accept", accept)


@mutant("published store ID ignored")
def published_store_ignored(patches: Patches) -> None:
    patches.replace(Bindings, "expected", lambda self, one: self.records.stores.get(one, b""))


@mutant("empty store takes part without admission")
def no_admission(patches: Patches) -> None:
    admitted = Records(AdmissionState.ADMITTED, {})
    before = admission_state.new_bindings
    patches.replace(bootstrap, "new_bindings", lambda *place: before(*place, admitted))


@mutant("empty store counts as admitted after a restart")
def admitted_by_restart(patches: Patches) -> None:
    before = admission_state.load_bindings

    def load_bindings(*arguments: object) -> Bindings:
        bindings = before(*arguments)
        bindings.set_admission(AdmissionState.ADMITTED)
        return bindings

    patches.replace(bootstrap, "load_bindings", load_bindings)


@mutant("store admitted by less than a majority")
def minority_admits(patches: Patches) -> None:
    patches.replace(admission, "majority", lambda count: max(1, count // 2))


def _change_reports(patches: Patches, **fields: object) -> None:
    before = admission.is_admitted

    def is_admitted(member_id: int, founders: Collection[int], reports: Iterable[Report]) -> bool:
        return before(member_id, founders, [report._replace(**fields) for report in reports])

    patches.replace(admission, "is_admitted", is_admitted)


@mutant("cluster founded beside a member that has data")
def founded_beside_data(patches: Patches) -> None:
    _change_reports(patches, is_blank=True)


@mutant("report counts although the store was not recorded")
def unrecorded_counts(patches: Patches) -> None:
    _change_reports(patches, is_recorded=True)


@mutant("voters of different configurations count together")
def configurations_mixed(patches: Patches) -> None:
    before = admission.is_admitted

    def is_admitted(member_id: int, founders: Collection[int], reports: Iterable[Report]) -> bool:
        reports = list(reports)
        return any(
            before(member_id, founders, [one._replace(voters=chosen.voters) for one in reports])
            for chosen in reports
        ) or before(member_id, founders, reports)

    patches.replace(admission, "is_admitted", is_admitted)


@mutant("waiting store vouches for another")
def waiting_store_vouches(patches: Patches) -> None:
    before = admission.respond_to_claim

    def respond_to_claim(claim: Handshake, view: View, bindings: Bindings) -> Report:
        report = before(claim, view, bindings)
        is_waiting = bindings.records.admission is AdmissionState.WAITING
        return report._replace(voters=admission._voter_ids(view.members)) if is_waiting else report

    patches.replace(admission, "respond_to_claim", respond_to_claim)


@mutant("member with an unapplied change vouches for a store")
def stale_member_vouches(patches: Patches) -> None:
    before = admission.respond_to_claim

    def respond_to_claim(claim: Handshake, view: View, bindings: Bindings) -> Report:
        return before(claim, view._replace(may_be_stale=False), bindings)

    patches.replace(admission, "respond_to_claim", respond_to_claim)


@mutant("voters change while an admission is not in the log")
def change_before_binding(patches: Patches) -> None:
    patches.replace(admission, "find_unbound", lambda *_: 0)

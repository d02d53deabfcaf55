"""What the leader does about members that differ: it orders a rebuild, raises the alarm, or waits.

`divergence.choose_response` decides. This module remembers what that needs, and acts.
"""

import logging
from contextlib import suppress
from typing import Final

from etcdpy.base.errors import EtcdError
from etcdpy.base.loops import running_loop
from etcdpy.cluster.membership.journal import Action
from etcdpy.mvcc.alarms import CORRUPT, AlarmRequest
from etcdpy.mvcc.command import ALARM, Command
from etcdpy.server.healing import consistency_protocol as protocol
from etcdpy.server.healing import divergence
from etcdpy.server.healing.consistency_protocol import Notice, Order, Report
from etcdpy.server.healing.diverged_state import DivergedState
from etcdpy.server.healing.divergence import Circumstances, Finding, Response
from etcdpy.server.replica.replica import Replica
from etcdpy.server.v3.backend import Backend

log = logging.getLogger("etcdpy.etcdserver")

#: An unchanged finding is logged and counted again after this long.
REPORT_INTERVAL_S = 600.0
#: A leader raises the alarm instead of rebuilding one member more often than this in a day.
REBUILDS_MAX: Final = 3
_DAY_S: Final = 24 * 3600


class DivergenceResponder:
    """The leader's responses to the findings of successive rounds."""

    def __init__(
        self,
        replica: Replica,
        backend: Backend,
        own_state: DivergedState,
        *,
        release: str,
        repairs_itself: bool,
        undecided_s: float,
    ) -> None:
        self._replica = replica
        self._backend = backend
        self._own_state = own_state
        self._release = release
        self._undecided_s = undecided_s
        self._repairs_itself = repairs_itself
        self._journal = replica.journal
        self._own_id = replica.member_id
        self._differing_since_s: float | None = None
        self._reported = ("", 0.0)  # the last finding's description and time
        self._rebuilds: list[tuple[int, float]] = []  # the member and the time of each order

    def reset(self) -> None:
        """Forget since when members have differed: they agree, or another member leads."""
        self._differing_since_s = None

    def respond(self, finding: Finding, reports: dict[int, Report], is_from_hashes: bool) -> None:
        """Act on one round's finding. `reports` has the members that responded, by ID."""
        now_s = running_loop().time()
        if self._differing_since_s is None:
            self._differing_since_s = now_s
        self._rebuilds = [
            (member_id, ordered_s)
            for member_id, ordered_s in self._rebuilds
            if now_s - ordered_s < _DAY_S
        ]
        given = Circumstances(
            self._repairs_itself,
            is_from_hashes,
            can_rebuild=self._can_rebuild(finding, reports),
            has_alarm=bool(self._replica.kv_machine.store.alarms.find(CORRUPT)),
            is_overdue=now_s - self._differing_since_s >= self._undecided_s,
        )
        description, reported_s = self._reported
        if description != finding.description or now_s - reported_s >= REPORT_INTERVAL_S:
            self._reported = finding.description, now_s
            self._report(finding)
        response = divergence.choose_response(finding, given)
        if response is Response.REBUILD:
            self._order_rebuild(finding, now_s)
            return
        if response is Response.RAISE_ALARM:
            self._raise_alarm(finding)
        for member_id in finding.suspects.intersection(reports):
            if member_id == self._own_id:
                self._own_state.accept_notice()
            elif reports[member_id].release == self._release:  # each round repeats it
                self._replica.transport.send_service_message(member_id, protocol.encode(Notice()))

    def _can_rebuild(self, finding: Finding, reports: dict[int, Report]) -> bool:
        """Return whether the releases, and each suspect's flags and past rebuilds, allow it."""
        # Among different releases, the minority may be the one without the bug.
        if any(report.release != self._release for report in reports.values()):
            return False
        rebuilt_ids = [member_id for member_id, _ in self._rebuilds]
        for suspect in finding.suspects:
            if suspect not in reports or not reports[suspect].repairs_itself:
                return False
            if rebuilt_ids.count(suspect) >= REBUILDS_MAX:
                return False
        return True

    def _report(self, finding: Finding) -> None:
        if self._repairs_itself:
            log.error("divergence: %s", finding.description)
            return
        action = Action.REBUILD if finding.suspects and finding.logs_agree else Action.RAISE_ALARM
        remedy = "compare 'etcdctl endpoint hashkv --cluster' and replace the member that is wrong"
        self._journal.withhold(action, f"divergence: {finding.description}; {remedy}")

    def _order_rebuild(self, finding: Finding, now_s: float) -> None:
        order = Order(self._replica.applier.applied, sorted(finding.trusted))
        for member_id in sorted(finding.suspects):
            self._rebuilds.append((member_id, now_s))
            detail = f"rebuilding member {member_id:x} from the majority's state"
            self._journal.record(Action.REBUILD, member_id, detail)
            if member_id == self._own_id:
                self._own_state.obey(order)
            else:  # if the order is lost, the next round repeats it
                self._replica.transport.send_service_message(member_id, protocol.encode(order))

    def _raise_alarm(self, finding: Finding) -> None:
        for member_id in sorted(finding.suspects) or [0]:  # as in etcd, 0 is an unknown member
            with suppress(EtcdError):  # the next round tries again
                alarm = AlarmRequest(member_id, CORRUPT, is_on=True)
                self._backend.propose_internal(Command(ALARM, alarm))
                detail = f"raising the CORRUPT alarm: {finding.description}"
                self._journal.record(Action.RAISE_ALARM, member_id, detail)

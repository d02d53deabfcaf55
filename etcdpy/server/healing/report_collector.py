"""One round in which the leader requests every member's checksums."""

import asyncio
from contextlib import suppress

from etcdpy.cluster.peers.transport import PeerTransport
from etcdpy.server.healing import consistency_protocol as protocol
from etcdpy.server.healing.consistency_protocol import Query, Report

#: How long the leader waits for the members' reports.
REPORT_TIMEOUT_S = 1.0


class ReportCollector:
    """Sends the queries of a round, and gathers the reports that arrive in time."""

    def __init__(self, transport: PeerTransport) -> None:
        self._transport = transport
        self._reports: dict[int, Report] = {}  # of the current round, by member
        self._awaited: set[int] = set()
        self._has_reports = asyncio.Event()

    async def collect(self) -> dict[int, Report]:
        """Return the reports of the peers that respond, by member ID."""
        transport = self._transport
        query = protocol.encode(Query())
        self._reports = {}
        members = [peer.member_id for peer in transport.peers if not peer.is_unknown]
        self._awaited = set()
        for member_id in members:
            if transport.send_service_message(member_id, query):
                self._awaited.add(member_id)
        self._has_reports.clear()
        with suppress(TimeoutError):
            async with asyncio.timeout(REPORT_TIMEOUT_S if self._awaited else 0):
                await self._has_reports.wait()
        self._awaited = set()
        return self._reports

    def on_report(self, sender: int, report: Report) -> None:
        """Add a report to the current round, unless it is late."""
        if sender in self._awaited:
            self._awaited.remove(sender)
            self._reports[sender] = report
            if not self._awaited:
                self._has_reports.set()

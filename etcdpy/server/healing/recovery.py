"""A running member's part in `etcdpy recover`: it surveys the others, and responds to theirs.

    GET /raft/survey/etcdpy    status 200, a `Survivor`, and a `Presence` in one more field

`store.markers.recover_files` describes how the command reaches the member, and `recovery_rules`
decides.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from etcdpy.base.errors import FatalError, PeerError
from etcdpy.base.go.os_errors import reason_of
from etcdpy.base.libraries import aiohttp
from etcdpy.base.loops import sleep, to_thread
from etcdpy.cluster.peers.client import read_body
from etcdpy.cluster.peers.failures import blame_lookup, describe_request_error
from etcdpy.cluster.peers.protocol import STATUSES, SURVEY_PATH, Cause
from etcdpy.consensus.quorum import majority
from etcdpy.http.exchange import Exchange
from etcdpy.http.messages import wire
from etcdpy.server.healing import presence, recovery_rules
from etcdpy.server.healing.presence import Presence
from etcdpy.server.healing.recovery_rules import Plan, Survey, Survivor
from etcdpy.server.replica.replica import Replica
from etcdpy.store.disk.files import OsFiles
from etcdpy.store.markers import recover_files
from etcdpy.store.markers.peer_records import AdmissionState
from etcdpy.store.markers.recover_files import RecoverRequest, Reply, Step
from etcdpy.tree.lost_stores import label_of
from etcdpy.tree.stored_membership import Member, list_members

log = logging.getLogger("etcdpy.etcdserver")

#: How often a member checks its data directory for a request.
POLL_S = 1.0
#: A member that does not respond within this time counts as lost.
TIMEOUT_S = 3.0
_RESPONSE_BYTES_MAX: Final = 64 << 10
_NO_BACKUP: Final = "This member has no --backup-url, so no backup was compared with it."

#: Returns whether the continuous backup is ahead of the member, and lines for the operator.
CompareBackup = Callable[[], Awaitable[tuple[bool, tuple[str, ...]]]]


class Order(NamedTuple):
    """A confirmed recovery. The command still waits for the reply to `request`."""

    request: RecoverRequest
    plan: Plan
    own: Survivor


class RecoveryConfirmedError(FatalError):
    """Stops a member, so that its process can rewrite the store and start it again."""

    def __init__(self, order: Order) -> None:
        super().__init__("an operator has confirmed a recovery")
        self.order = order


class Surveyor:
    """One member's part in recoveries. Use it on the loop."""

    def __init__(
        self,
        name: str,
        replica: Replica,
        is_diverged: Callable[[], bool],
        compare_backup: CompareBackup | None,
        describe_presence: Callable[[], Presence | None],
    ) -> None:
        self._name = name
        self._start = replica.initial
        self._status = replica.status
        self._transport = replica.transport
        self._is_diverged = is_diverged
        self._compare_backup = compare_backup
        self._describe_presence = describe_presence
        self._is_behind_backup = False  # as of the offer; a confirmation does not compare again
        self._offer: tuple[str, Plan] | None = None  # the last survey's token and plan
        self._is_recovering = False

    def serve(self, exchange: Exchange) -> None:
        """Handle another member's survey."""
        send_survivor(exchange, self._describe_self(), self._describe_presence())

    async def watch(self, failed: asyncio.Future[FatalError]) -> None:
        """Reply to the command's requests, until one confirms a recovery and stops the member."""
        while True:
            await sleep(POLL_S)
            for request in await to_thread(_find_requests, self._start.data_dir.path):
                outcome = await self._handle(request)
                if isinstance(outcome, Order):
                    if not failed.done():
                        failed.set_result(RecoveryConfirmedError(outcome))
                    return
                await to_thread(send_reply, request, outcome)

    async def _handle(self, request: RecoverRequest) -> Reply | Order:
        offer, self._offer = self._offer, None
        # Set before the survey, so that of two survivors at least one sees the other's recovery.
        self._is_recovering = request.step is Step.CONFIRM
        survey = await self._survey()
        plan = recovery_rules.decide(survey)
        if isinstance(plan, Plan) and self._is_recovering and offer == (request.token, plan):
            return Order(request, plan, survey.own)
        lines = recovery_rules.describe(survey)
        self._is_recovering = False
        if isinstance(plan, str):
            return Reply(lines, plan)
        if request.step is Step.CONFIRM:
            problem = "the cluster has changed or the member has restarted; run the command again"
            return Reply(lines, problem)
        if self._compare_backup is not None:
            self._is_behind_backup, notes = await self._compare_backup()
            lines += notes
            plan = recovery_rules.decide(survey._replace(is_behind_backup=self._is_behind_backup))
            assert isinstance(plan, Plan)
        elif plan.may_lose_writes:
            lines += (_NO_BACKUP,)
        self._offer = (request.token, plan)
        return Reply(lines, "", plan.lost, plan.may_lose_writes)

    def _describe_self(self) -> Survivor:
        start = self._start
        status = self._status
        members = list_members(start.tree)
        connected = tuple(member.id for member in members if self._transport.is_active(member.id))
        voters = {member.id for member in members if not member.is_learner}
        has_quorum = len(voters & {start.member_id, *connected}) >= majority(len(voters))
        is_admitted = start.bindings.records.admission is not AdmissionState.WAITING
        last_index = start.storage.last_index()  # only stored entries were acknowledged
        return Survivor(
            member_id=start.member_id,
            cluster_id=start.cluster_id,
            store_id=label_of(start.data_dir.store_id),
            name=self._name,
            last_term=start.storage.term(last_index),
            last_index=last_index,
            has_data=is_admitted and any(member.id == start.member_id for member in members),
            is_withdrawn=status.quarantine is not None,
            is_diverged=self._is_diverged(),
            leads_quorum=status.leader_id == start.member_id and has_quorum,
            is_recovering=self._is_recovering,
            connected=connected,
        )

    async def _survey(self) -> Survey:
        start = self._start
        status = self._status
        others = [member for member in list_members(start.tree) if member.id != start.member_id]
        outcomes = await asyncio.gather(*map(self._ask, others))
        responses = {member.id: response for member, response in zip(others, outcomes, strict=True)}
        members = list_members(start.tree)
        for member in members:
            if member.id != start.member_id:
                responses.setdefault(member.id, "it has only just been added")
        settled_index = max(0, status.applied - recovery_rules.SETTLING_ENTRIES)
        count = status.last_index - settled_index
        has_change = recovery_rules.may_hold_change(status.newest_entries(count), count)
        stores = {member.id: label_of(start.bindings.expected(member.id)) for member in members}
        own = self._describe_self()
        return Survey(own, members, stores, responses, has_change, self._is_behind_backup)

    async def _ask(self, member: Member) -> Survivor | str:
        # Without a quorum, a member cannot register its new address.
        reached = [
            peer.connected_url
            for peer in self._transport.peers
            if peer.member_id == member.id and peer.connected_url
        ]
        urls = dict.fromkeys((*reached, *member.peer_urls))
        responses = await asyncio.gather(*map(self._fetch, urls))
        for response in responses:
            if isinstance(response, Survivor):
                return response
        return responses[0]

    async def _fetch(self, url: str) -> Survivor | str:
        try:
            asked = self._transport.dialer.client.request("GET", url + SURVEY_PATH)
            async with asyncio.timeout(TIMEOUT_S), await asked as response:
                body = await read_body(response, _RESPONSE_BYTES_MAX)
            if response.status == 200:
                return Survivor.decode(body)
        except TimeoutError:
            return f"no response from {url} within {TIMEOUT_S:g} s{blame_lookup(url)}"
        except PeerError as error:
            return f"{url}: {error}"
        except (aiohttp.ClientError, OSError, ValueError) as error:
            return f"{url}: {describe_request_error(error)}"
        if response.status == STATUSES[Cause.NOT_ADMITTED]:
            return "it has no usable data, and waits to join"
        return f"{url} responded with status {response.status}"


def send_survivor(exchange: Exchange, own: Survivor, present: Presence | None = None) -> None:
    """Respond to a survey."""
    body = own.encode({presence.FIELD: None if present is None else present.to_json()})
    exchange.respond(wire.Response(200, wire.JSON_TYPE, body))


def _find_requests(path: str) -> list[RecoverRequest]:
    try:
        return recover_files.find_requests(OsFiles(), path)
    except OSError:  # such as a lack of descriptors; the store reports a failed disk
        return []


def send_reply(request: RecoverRequest, reply: Reply) -> None:
    """Reply to the command. This blocks."""
    try:
        recover_files.respond(OsFiles(), request, reply)
    except OSError as error:
        log.warning("cannot reply to 'etcdpy recover' in %s: %s", request.path, reason_of(error))

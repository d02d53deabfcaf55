"""Looks for other clusters at the addresses in a member's flags, for as long as the member runs.

`start.rivals` decides whether a single member stops for one. Any member reports it as a problem.
"""

import asyncio
import logging
from collections.abc import Collection, Iterator
from importlib import import_module

from etcdpy.base.condition import Reason, State
from etcdpy.base.errors import PeerError
from etcdpy.base.go.os_errors import reason_of
from etcdpy.base.loops import running_loop, sleep
from etcdpy.base.problems import CRITICAL, SPLIT_REMEDY, Name, Problem
from etcdpy.base.rosters import Kinship, Roster, find_kinship
from etcdpy.cluster.peers.client import pin_address
from etcdpy.mvcc.auth.users import ROOT
from etcdpy.mvcc.store import FIRST_REVISION
from etcdpy.server.access.v2.rules import GUEST
from etcdpy.server.access.v2.store import ROLES, USERS
from etcdpy.server.healing import presence
from etcdpy.server.healing.finder import listed_urls
from etcdpy.server.healing.join_client import expand
from etcdpy.server.healing.presence import Presence
from etcdpy.server.replica.replica import Replica
from etcdpy.server.settings.config import Config
from etcdpy.server.start.rivals import Hold, Neighbourhood, Serve, Stop, judge_rivals
from etcdpy.store.markers.peer_records import AdmissionState
from etcdpy.tree.lost_stores import label_of
from etcdpy.tree.paths import KEYS_ROOT, below
from etcdpy.tree.stored_membership import list_members, removed_ids

log = logging.getLogger("etcdpy.etcdserver")

#: The pause between two rounds: in a cluster of several, for a single member, and during a `Hold`.
INTERVAL_S = 10.0
SINGLE_INTERVAL_S = 2.0
HOLD_INTERVAL_S = 0.25

_CONDITION = "other clusters"


class OtherClusters:
    """Create it on the loop. Await `check` before the member serves, and then `run`."""

    def __init__(self, config: Config, replica: Replica) -> None:
        self._config = config
        self._replica = replica
        self._transport = replica.transport
        self._bindings = replica.transport.bindings
        self._listed_urls = frozenset(listed_urls(config))
        self._own_urls = set(config.initial_advertise_peer_urls)
        # If --join has just one URL, its host name may resolve to the addresses of several members.
        self._name_url = ""
        if len(config.join) == 1 and not config.join[0].startswith("unix"):
            self._name_url = config.join[0]
            self._own_urls.add(self._name_url)
        hard_state, _ = replica.storage.initial_state()
        self._first_commit = hard_state.commit
        self._first_last_index = replica.storage.last_index()
        self._began_s: float | None = None  # when `check` was called
        self._has_had_data = False
        self._verdict: Serve | Hold | Stop | None = None
        self._found: dict[str, Presence] = {}  # in the last round, by URL
        # The URLs at which the same foreign member responded twice in a row. Once is not enough,
        # because a member that was just added or removed looks foreign too.
        self._confirmed: dict[str, Roster] = {}
        self._foreign: dict[str, Roster] = {}

    def is_held(self) -> bool:
        """Return whether the member must not grow, because then it would never stop for a rival."""
        if self._verdict is None:
            return bool(self._listed_urls) and self._is_single()
        return not isinstance(self._verdict, Serve)

    def describe(self) -> Presence | None:
        """Return this member as a survey shows it, or None if this store can serve no client."""
        state = self._bindings.records.admission
        is_admitted = state not in (AdmissionState.WAITING, AdmissionState.CONTESTED)
        if not is_admitted or self._replica.status.quarantine is not None:
            return None
        return self._describe_own()

    async def check(self) -> None:
        """Return once the member may serve, which may be never. It must have applied its log."""
        self._began_s = running_loop().time()
        if not (self._listed_urls and self._is_single()):
            self._verdict = Serve()
            return
        import_module("aiohttp")  # on a busy machine, that alone takes longer than a timeout
        await self._ask_and_act()
        while not isinstance(self._verdict, Serve):
            await sleep(HOLD_INTERVAL_S if isinstance(self._verdict, Hold) else SINGLE_INTERVAL_S)
            await self._ask_and_act()

    async def run(self) -> None:
        """Ask regularly, until cancelled."""
        while self._listed_urls:
            await sleep(min(SINGLE_INTERVAL_S, INTERVAL_S) if self._is_single() else INTERVAL_S)
            await self._ask_and_act()

    def find_problems(self) -> Iterator[Problem]:
        """Yield a problem for each address that belongs to another cluster."""
        own = self._transport.identity
        peer_urls = [peer.urls[0] for peer in self._transport.peers]
        cluster_urls = sorted([*own.peer_urls[:1], *peer_urls])
        flag = "--join" if self._config.join else "--initial-cluster"
        for url, roster in self._confirmed.items():
            listed = ", ".join(member_url for member_url in cluster_urls if member_url != url)
            cause = (
                f"{url} in {flag} belongs to another cluster ({roster.cluster_id}) than"
                f" {listed} ({own.cluster_id:x})"
            )
            yield Problem(Name.SPLIT, cause, SPLIT_REMEDY, CRITICAL)

    # This member

    def _is_single(self) -> bool:
        return len(list_members(self._replica.tree)) == 1

    def _describe_own(self) -> Presence:
        replica = self._replica
        identity = self._transport.identity
        stores = {
            f"{member.id:x}": label_of(self._bindings.expected(member.id))
            for member in list_members(replica.tree)
        }
        own_id = f"{identity.member_id:x}"
        is_listed = own_id in stores
        stores[own_id] = label_of(identity.store_id)
        # A single member commits its whole log, whereas one of several may lack a quorum for that.
        needed_index = self._first_last_index if len(stores) == 1 else self._first_commit
        has_applied_log = is_listed and replica.status.applied >= needed_index
        return Presence(
            Roster(f"{identity.cluster_id:x}", own_id, stores, process_id=f"{replica.boot:x}"),
            has_had_data=self._find_data(),
            listed_urls=self._listed_urls,
            is_serving=isinstance(self._verdict, Serve),
            is_loading=self._began_s is None and not has_applied_log,
        )

    def _find_data(self) -> bool:
        """Return `Presence.has_had_data`. A lock's key may be gone again."""
        tree = self._replica.tree
        prefix = below(KEYS_ROOT)
        self._has_had_data = (
            self._has_had_data
            or self._replica.kv_machine.store.revision > FIRST_REVISION
            or tree.usage.keys > 0
            or any(event.node.key.startswith(prefix) for event in tree.history)
            or self._has_accounts()
        )
        return self._has_had_data

    def _has_accounts(self) -> bool:
        """Return whether there is a user or a role that no member adds by itself."""
        v3_users = self._replica.kv_machine.store.users
        user_names = {*v3_users.by_name, *self._list_names(USERS)}
        role_names = {*v3_users.roles, *self._list_names(ROLES)}
        return bool(user_names - {ROOT} or role_names - {ROOT, GUEST.encode()})

    def _list_names(self, path: bytes) -> Collection[bytes]:
        directory = self._replica.tree.find_node(path)
        if directory is None:
            return ()
        return directory.children or ()

    # One round

    async def _ask_and_act(self) -> None:
        assert self._began_s is not None
        urls, silent_urls = await self._list_urls()
        found: dict[str, Presence] = {}

        async def ask(url: str) -> None:
            try:
                if (other := await self._ask(url)) is not None:
                    found[url] = other
            except PeerError:
                silent_urls.append(url)

        await asyncio.gather(*map(ask, urls))
        self._found = found
        own = self._describe_own()
        neighbours = {}
        for url in sorted(found):
            if found[url].roster.process_id == own.roster.process_id:
                self._own_urls.add(url)
            else:
                neighbours[url] = found[url]
        self._note_foreign(own.roster, neighbours)
        neighbourhood = Neighbourhood(
            own,
            frozenset(self._own_urls),
            neighbours,
            tuple(sorted(silent_urls)),
            removed_ids=frozenset(
                f"{member_id:x}" for member_id in removed_ids(self._replica.tree)
            ),
            has_met_data=self._bindings.records.has_met_data,
            asked_for_s=running_loop().time() - self._began_s,
        )
        await self._act(judge_rivals(neighbourhood))

    async def _list_urls(self) -> tuple[set[str], list[str]]:
        """Return the URLs to ask, and the name in `--join` if it does not resolve."""
        urls = set(self._listed_urls)
        if not self._is_single():  # which ignores an outdated --initial-cluster, as etcd does
            urls.intersection_update(self._config.join)
        silent_urls = []
        if self._name_url in urls:
            urls.remove(self._name_url)
            try:
                async with asyncio.timeout(presence.TIMEOUT_S):
                    names = await expand(self._name_url)
                urls.update(pin_address(url, name) for url, name in names.items())
            except OSError:
                silent_urls.append(self._name_url)
        return urls - {peer.connected_url for peer in self._transport.peers}, silent_urls

    async def _ask(self, url: str) -> Presence | None:
        """Raises: PeerError."""
        last = self._found.get(url)
        if last is not None and url not in self._foreign and not last.is_loading:
            member_id = int(last.roster.member_id, 16)
            is_own = url in self._own_urls and not self._is_single()
            if is_own or self._transport.is_active(member_id):
                return last  # the URL is another name of that member
        return await presence.fetch_presence(self._transport.dialer.client, url)

    def _note_foreign(self, own: Roster, neighbours: dict[str, Presence]) -> None:
        before = self._foreign
        self._foreign = {}
        self._confirmed = {}
        for url, other in neighbours.items():
            roster = other.roster
            is_separate = find_kinship(own, roster) is Kinship.SEPARATE
            if other.is_loading or (roster.member_id in own.stores and not is_separate):
                continue
            self._foreign[url] = roster
            if url in before and before[url].member_id == roster.member_id:
                self._confirmed[url] = roster

    async def _act(self, verdict: Serve | Hold | Stop) -> None:
        condition = self._replica.condition
        if isinstance(verdict, Stop):
            self._verdict = verdict
            condition.report(_CONDITION, Reason(State.SUSPENDED, verdict.cause, verdict.remedy))
            if verdict.is_lasting:
                await self._remember_data()
        elif isinstance(self._verdict, Stop):
            return
        elif isinstance(verdict, Hold):
            reason = Reason(State.WAITING, verdict.cause, verdict.remedy)
            if verdict != self._verdict:
                log.warning("this member does not serve clients yet: %s", reason.text)
            self._verdict = verdict
            condition.report(_CONDITION, reason)
        else:
            self._verdict = verdict
            condition.clear(_CONDITION)

    async def _remember_data(self) -> None:
        bindings = self._bindings
        if bindings.records.has_met_data:
            return
        bindings.records = bindings.records._replace(has_met_data=True)
        try:
            await bindings.persist()
        except OSError as error:
            log.warning("cannot record that this member must not serve: %s", reason_of(error))

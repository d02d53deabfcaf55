"""`Playground`: the faults that the user has injected, and what the members made of them."""

import asyncio
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, NamedTuple

from etcdpy.base.loops import to_thread
from etcdpy.cli.play import log_table, timeline
from etcdpy.cli.play.log_table import Overwritten
from etcdpy.cli.play.timeline import Kind, Timeline
from etcdpy.cli.play.views import State, View, read_views, state_of
from etcdpy.consensus.messages import Role
from etcdpy.exceptions import Error
from etcdpy.server.embedded import control, disk_faults
from etcdpy.server.embedded.server import Server
from etcdpy.testing.cluster import EtcdCluster

#: How often the members are polled: several times per heartbeat, so that each one is seen.
POLL_S: Final = 0.1
#: A member that is this many committed entries behind is reported when it has caught up. A healthy
#: follower can be one behind.
_BEHIND_MIN: Final = 2
#: How long a repaired member stays a learner: long enough to see it, and half the usual time.
PROMOTE_AFTER_S: Final = 5


class ActionError(Exception):
    """An action is not possible in the cluster's current state. The message is for the user."""


class _Fault(NamedTuple):
    apply: Callable[[Server], None]  # blocks
    allowed: tuple[State, ...]
    kind: Kind
    done: str
    loses_data: bool = False


def _restart(server: Server) -> None:
    control.restart(server, wait=False)  # becoming ready needs a quorum, which may not exist


_STARTED: Final = (State.RUNNING, State.WAITING, State.PAUSED)
_FAULTS: Final = {
    "kill": _Fault(control.kill, _STARTED, Kind.FAULT, "was killed"),
    "restart": _Fault(_restart, tuple(State), Kind.REPAIR, "was restarted"),
    "pause": _Fault(control.pause, (State.RUNNING,), Kind.FAULT, "was paused"),
    "resume": _Fault(control.resume, (State.PAUSED,), Kind.REPAIR, "was resumed"),
    "wipe": _Fault(
        disk_faults.wipe, tuple(State), Kind.FAULT, "restarted with an empty disk", loses_data=True
    ),
    "damage": _Fault(
        disk_faults.damage,
        tuple(State),
        Kind.FAULT,
        "restarted with a damaged log",
        loses_data=True,
    ),
}
#: The actions of `Playground.act`, which need a member.
MEMBER_ACTIONS: Final = (*_FAULTS, "isolate")


@dataclass(slots=True, eq=False)
class Observed:
    """A member with what is known about it. `view` is the last one if it is not running."""

    server: Server
    state: State = State.RUNNING
    view: View = field(default_factory=View)
    overwritten: Overwritten = field(default_factory=Overwritten)
    is_isolated: bool = False
    is_behind: bool = False
    is_repairing: bool = False  # from the loss of its data until it votes again

    @property
    def is_serving(self) -> bool:
        """Whether it responds to clients. After a restart, that first needs a quorum."""
        status = control.status(self.server)
        return status.is_ready and not status.is_paused


class Playground:
    """A started cluster. Use it on one event loop, and keep `watch` running."""

    def __init__(self, cluster: EtcdCluster) -> None:
        self.members = {server.name: Observed(server) for server in cluster.members}
        self.timeline = Timeline()
        self.serving = next(iter(self.members.values()))  # the default member for the console
        #: Called after each poll, when `serving` or a member's state may be new.
        self.on_change: Callable[[], None] = lambda: None
        self._cluster = cluster
        self._names: dict[int, str] = {}  # by member ID, including those that were replaced
        disk_faults.allow_repairs(cluster.members, PROMOTE_AFTER_S)
        # Serializes actions, and keeps a poll from reporting an effect before its cause.
        self._lock = asyncio.Lock()
        # Held by the thread that injects a fault, which continues if its request is cancelled.
        self._injecting = threading.Lock()

    async def watch(self) -> None:
        """Poll the members until this is cancelled."""
        while True:
            await self.poll()
            await asyncio.sleep(POLL_S)

    async def poll(self) -> None:
        """Update the views and the timeline."""
        async with self._lock:
            await self._poll()

    async def act(self, action: str, member: Observed) -> None:
        """Apply one of `MEMBER_ACTIONS`, after any earlier action. Raises: ActionError."""
        async with self._lock:
            # Take a last view, which stays on the page if the member stops responding.
            await self._poll()
            if action == "isolate":
                await self._isolate(member)
            else:
                await self._apply(action, member)
            await self._poll()

    async def heal(self) -> None:
        """End the partition, if there is one. Stopped and paused members stay as they are."""
        async with self._lock:
            if any(member.is_isolated for member in self.members.values()):
                await self._inject(self._cluster.heal)
                for member in self.members.values():
                    member.is_isolated = False
                self.timeline.add(Kind.REPAIR, "The network was healed")

    async def close(self) -> None:
        """Wait for a fault that is still being injected, so that no restart follows the stop."""
        await self._inject(lambda: None)

    def find_working(self) -> Observed:
        """Return the member that is most likely to serve a request, preferring `serving`."""
        return max(
            self.members.values(),
            key=lambda member: (
                member.is_serving and not member.is_repairing,
                not member.is_isolated,
                member is self.serving,
            ),
        )

    def render(self, column_count: int) -> dict[str, Any]:
        """Return the members, their logs and the timeline as a JSON object."""
        members = self.members.values()
        columns = log_table.choose_columns(
            [member.view for member in members],
            [member.overwritten for member in members],
            time.monotonic(),
            column_count,
        )
        return {
            "members": [self._render_member(member, columns) for member in members],
            "columns": columns,
            "events": [event._asdict() for event in self.timeline.events],
            "serving": self.serving.server.name,
        }

    def _render_member(self, member: Observed, columns: list[int]) -> dict[str, Any]:
        view = member.view
        names = self._names
        is_learner = member.is_repairing and view.member_id != 0
        # This page needs no login, so it must not reveal keys that the API would protect.
        shows_keys = not any(observed.view.has_auth for observed in self.members.values())
        return {
            "name": member.server.name,
            "client_url": member.server.client_url,
            "state": member.state,
            "is_isolated": member.is_isolated,
            "role": "learner" if is_learner else view.role.name.lower().replace("_", "-"),
            "repair": self._describe_repair(member) if member.is_repairing else None,
            "term": view.term,
            "vote": timeline.name_of(view.vote, names) if view.vote else None,
            "leader": timeline.name_of(view.leader_id, names) if view.leader_id else None,
            "commit": view.commit,
            "last_index": view.last_index,
            "timer": view.timer,
            "received": {timeline.name_of(peer, names): n for peer, n in view.received.items()},
            "log": log_table.render_row(view, member.overwritten, columns, shows_keys=shows_keys),
        }

    def _describe_repair(self, member: Observed) -> str:
        """Return what a member without a vote waits for, as its peers explain it."""
        name = member.server.name
        others = self.members.values()
        views = [peer.view for peer in others if peer.state is State.RUNNING]
        # The leader's explanation comes first.
        views.sort(key=lambda view: view.role is not Role.LEADER)
        if member.state is State.WAITING:
            reasons = [view.joiners[name] for view in views if name in view.joiners]
            return f"No data: {reasons[0] if reasons else 'it looks for its cluster'}"
        waits = [view.waits.get(member.view.member_id) for view in views]
        return f"Learner: {next(filter(None, waits), 'it waits for a leader')}"

    async def _inject(self, work: Callable[[], None]) -> None:
        def run() -> None:
            with self._injecting:
                work()

        await to_thread(run)

    async def _apply(self, action: str, member: Observed) -> None:
        fault = _FAULTS[action]
        name = member.server.name
        if member.state not in fault.allowed:
            raise ActionError(f"cannot {action} {name}, because it is {member.state}")
        others = [
            peer for peer in self.members.values() if peer is not member and peer.is_repairing
        ]
        if fault.loses_data and others:
            raise ActionError(
                f"cannot {action} {name} until {others[0].server.name} is repaired, because the"
                " cluster would lose its quorum permanently"
            )
        try:
            await self._inject(partial(fault.apply, member.server))
        except Error as error:
            raise ActionError(f"cannot {action} {name}: {error}") from None
        if fault.loses_data:
            member.view = View(is_voter=False)
            member.overwritten = Overwritten()
            member.is_repairing = True
            member.is_behind = False
        member.state = state_of(member.server, is_repairing=member.is_repairing)
        # A restarted member is a follower. The timeline must not report that as a step down.
        if action == "restart":
            member.view = member.view._replace(role=Role.FOLLOWER, leader_id=0, received={})
        self.timeline.add(fault.kind, f"{name} {fault.done}")

    async def _isolate(self, member: Observed) -> None:
        if member.is_isolated:
            raise ActionError(f"{member.server.name} is already isolated")
        isolated = [
            observed.server
            for observed in self.members.values()
            if observed.is_isolated or observed is member
        ]
        await self._inject(partial(self._cluster.partition, *isolated))
        member.is_isolated = True
        self.timeline.add(Kind.FAULT, f"{member.server.name} was cut off from the other members")

    async def _poll(self) -> None:
        before = {name: member.view for name, member in self.members.items()}
        after = before | await read_views(self._cluster.members)
        self._names |= {view.member_id: name for name, view in after.items() if view.member_id}
        repairing = [name for name, member in self.members.items() if member.is_repairing]
        for name in repairing:
            for text in timeline.describe_repair(name, before[name], after[name]):
                self.timeline.add(Kind.REPAIR, text)
            self.members[name].is_repairing = not after[name].is_voter
        for kind, text in timeline.describe_elections(before, after):
            self.timeline.add(kind, text)
        commit = max(view.commit for view in after.values())
        for name, member in self.members.items():
            self._update(member, after[name], commit)
        self.serving = self.find_working()
        self.on_change()

    def _update(self, member: Observed, view: View, commit: int) -> None:
        """Store a member's new view. `commit` is the highest commit index of any member."""
        name = member.server.name
        state = state_of(member.server, is_repairing=member.is_repairing)
        if state is State.STOPPED and member.state is not State.STOPPED:
            self.timeline.add(Kind.FAULT, f"{name} has stopped: it was removed or has failed")
        if dropped := log_table.find_overwritten(member.view, view):
            member.overwritten = Overwritten(dropped, time.monotonic())
            self.timeline.add(Kind.LOG, timeline.describe_overwritten(name, dropped))
        if not view.leader_id or member.is_isolated or state is not State.RUNNING:
            if view.term > 0 and commit - view.commit >= _BEHIND_MIN:
                member.is_behind = True
        elif member.is_behind and view.commit == commit:
            member.is_behind = False
            self.timeline.add(Kind.LOG, f"{name} caught up, to entry {commit}")
        member.state = state
        member.view = view

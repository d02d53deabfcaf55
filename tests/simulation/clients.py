"""The v2 clients, which send requests to members and record the responses in the history.

Each operation is an independent client that sends one request and waits, so any number of them can
be concurrent. For compare-and-swap they use the key's state from the latest response.
"""

from typing import Protocol

from etcdpy.base.errors import EtcdError
from etcdpy.tree.command import Command, CommandKind
from etcdpy.tree.event import Event, NodeView
from tests.simulation.history import History, Operation, OperationKind, Response, Seen
from tests.simulation.host import Outcome
from tests.simulation.member import SimulatedMember
from tests.simulation.plan import Act, Action
from tests.simulation.scheduler import MS, SECOND
from tests.simulation.violation import Violation
from tests.simulation.watching import Session

ACKNOWLEDGED = "acknowledged writes have been applied"
FRESH_READ = "a quorum read sees what was acknowledged before it"

KEYS = b"/1/k/"
QUEUE = b"/1/q"
SESSIONS_MAX = 24

OPERATION_KINDS: dict[Act, OperationKind] = {
    Act.SET: OperationKind.SET,
    Act.CREATE: OperationKind.CREATE,
    Act.UPDATE: OperationKind.UPDATE,
    Act.SWAP: OperationKind.SWAP,
    Act.DELETE: OperationKind.DELETE,
    Act.COMPARE_DELETE: OperationKind.COMPARE_DELETE,
    Act.READ: OperationKind.GET,
}
KINDS: dict[OperationKind, CommandKind] = {
    OperationKind.SET: CommandKind.SET,
    OperationKind.CREATE: CommandKind.CREATE,
    OperationKind.UPDATE: CommandKind.UPDATE,
    OperationKind.SWAP: CommandKind.COMPARE_AND_SWAP,
    OperationKind.DELETE: CommandKind.DELETE,
    OperationKind.COMPARE_DELETE: CommandKind.COMPARE_AND_DELETE,
}
VALUE_WRITERS = frozenset(
    {OperationKind.SET, OperationKind.CREATE, OperationKind.UPDATE, OperationKind.SWAP}
)


class Traced(Protocol):
    """The trace that clients write to."""

    def note(self, line: str) -> None:
        """Add a line to the trace."""


class Clients:
    """All v2 clients of one run. `acknowledged` is the highest store index in any response."""

    def __init__(self, traced: Traced, key_count: int) -> None:
        self.history = History()
        self.acknowledged = 0
        self.sessions: list[Session] = []
        # The key and value of each acknowledged write.
        self.writes: dict[int, tuple[bytes, bytes | None]] = {}
        self._traced = traced
        self._key_count = key_count
        self._seen: dict[bytes, Seen] = {}

    def act(self, member: SimulatedMember, action: Action) -> None:
        """Carry out a client's action against `member`."""
        if action.act is Act.NOISE:
            member.propose(_noise(member.now_ns, action.b, action.c), _ignore)
        elif action.act is Act.WATCH:
            self._watch(member, action)
        elif action.act is Act.POST:
            self._post(member)
        else:
            self.send(member, OPERATION_KINDS[action.act], action.b, action.c)

    # ---- keys

    def send(self, member: SimulatedMember, kind: OperationKind, b: int, c: int) -> None:
        """Send `member` a request for key `b`. `c` selects the variant."""
        key = KEYS + b"%d" % (b % self._key_count)
        if kind is OperationKind.GET:
            self._read(member, key)
            return
        prev_value = None
        prev_index = 0
        if kind in (OperationKind.SWAP, OperationKind.COMPARE_DELETE):
            seen = self._seen.get(key)
            if seen is None:
                self._read(member, key)
                return
            prev_value = seen.value if c % 3 != 1 else None
            prev_index = seen.modified if c % 3 != 0 else 0
        value = b"v%d" % self.history.count if kind in VALUE_WRITERS else None
        operation = self.history.call(kind, key, value, prev_value, prev_index)
        expiration_ns = None
        if value is not None and c % 8 == 7:
            expiration_ns = member.now_ns + (c % 1_000 + 1) * MS
            self.history.call(OperationKind.EXPIRE, key, None, value)
        command = Command(
            KINDS[kind],
            member.now_ns,
            key,
            value or b"",
            expiration_ns=expiration_ns,
            prev_value=prev_value,
            prev_index=prev_index,
        )
        member.propose(command, lambda outcome: self._on_outcome(member, operation, outcome))

    def _read(self, member: SimulatedMember, key: bytes) -> None:
        operation = self.history.call(OperationKind.GET, key)
        floor = self.acknowledged

        def ready(_: int) -> None:
            if member.tree.index < floor:
                raise Violation(
                    FRESH_READ,
                    f"{member.id} serves a read at {member.tree.index}, {floor} was acknowledged",
                )
            try:
                node = member.tree.get(key, member.now_ns)
            except EtcdError as refusal:
                self._record_response(operation, Response(refusal.code, refusal.index))
            else:
                self._record_response(
                    operation, Response(0, member.tree.index, node=_seen_of(node))
                )

        member.read(ready)

    def _post(self, member: SimulatedMember) -> None:
        value = b"v%d" % self.history.count
        operation = self.history.call(OperationKind.CREATE, QUEUE + value, value)
        command = Command(CommandKind.CREATE, member.now_ns, QUEUE, value, is_unique=True)

        def on_outcome(outcome: Outcome) -> None:
            if isinstance(outcome, Event) and outcome.node.key != QUEUE + b"/%020d" % outcome.index:
                raise Violation(ACKNOWLEDGED, f"an in-order key is {outcome.node}")
            self._on_outcome(member, operation, outcome)

        member.propose(command, on_outcome)

    def _on_outcome(self, member: SimulatedMember, operation: Operation, outcome: Outcome) -> None:
        if outcome is None:
            return  # the outcome is unknown, which is the history's default
        if isinstance(outcome, EtcdError):
            self._record_response(operation, Response(outcome.code, outcome.index))
            return
        if member.tree.index < outcome.index:
            raise Violation(ACKNOWLEDGED, f"{member.id} returned {outcome} before it was applied")
        key = outcome.node.key
        self.writes[outcome.index] = (key, outcome.node.value)
        if operation.value is not None and operation.key == key:
            self._seen[key] = Seen(
                operation.value, outcome.node.modified_index, outcome.node.created_index
            )
        prev = None if outcome.prev_node is None else _seen_of(outcome.prev_node)
        self._record_response(operation, Response(0, outcome.index, prev=prev))

    def _record_response(self, operation: Operation, response: Response) -> None:
        self._traced.note(f"answer {operation.number} {response.code} {response.index}")
        self.history.record_response(operation, response)
        self.acknowledged = max(self.acknowledged, response.index)
        if response.node is not None:
            self._seen[operation.key] = response.node

    # ---- watches

    def _watch(self, member: SimulatedMember, action: Action) -> None:
        waiting = [session for session in self.sessions if session.watcher is None]
        if waiting and (action.c % 2 or len(self.sessions) >= SESSIONS_MAX):
            self.reconnect(waiting[action.b % len(waiting)], member)
            return
        if len(self.sessions) >= SESSIONS_MAX:
            return
        paths = (b"/1/k", b"/1", QUEUE, b"/1/d", KEYS + b"%d" % (action.b % self._key_count))
        path = paths[action.b % len(paths)]
        session = Session(
            len(self.sessions),
            path,
            is_recursive=not path.startswith(KEYS),
            is_stream=action.c % 4 >= 2,
        )
        self.sessions.append(session)
        self.reconnect(session, member)

    def reconnect(self, session: Session, member: SimulatedMember) -> None:
        """Reconnect a disconnected session to `member`, repeatedly until its watch is live."""
        self._traced.note(f"session {session.number} {session.expected} to {member.id}")
        while session.watcher is None:  # an event from the history completes a watch at once
            session.connect(member.tree)
        member.sessions[session.number] = session


def _seen_of(view: NodeView) -> Seen:
    assert view.value is not None
    return Seen(view.value, view.modified_index, view.created_index)


def _noise(now_ns: int, b: int, c: int) -> Command:
    """Return one of the rarer commands, whose effect is only compared between members."""
    path = b"/1/d/%d" % (b % 4)
    held = b"/1/d/0/c"  # only one, so that it is often renewed before it expires
    soon = now_ns + (b % 3) * SECOND
    commands = (
        Command(CommandKind.SET, now_ns, path, is_dir=True),
        Command(CommandKind.SET, now_ns, path + b"/a/b", b"x"),
        Command(CommandKind.SET, now_ns, held, b"y", expiration_ns=soon),
        Command(CommandKind.UPDATE, now_ns, held, is_refresh=True, expiration_ns=soon),
        Command(CommandKind.UPDATE, now_ns, path, expiration_ns=soon),
        Command(CommandKind.DELETE, now_ns, path, is_dir=True, is_recursive=True),
        Command(CommandKind.DELETE, now_ns, path, is_dir=True),
        Command(CommandKind.SET, now_ns, b"/1/_h/%d" % (b % 4), b"h"),
        Command(CommandKind.DELETE, now_ns, QUEUE, is_dir=True, is_recursive=True),
        Command(CommandKind.SET, now_ns, b"/1", b"root"),
    )
    return commands[c % len(commands)]


def _ignore(outcome: Outcome) -> None:
    """Discard an outcome that no client waits for."""
    del outcome

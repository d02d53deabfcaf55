"""Backend: what the services need of a member.  The tests give them a small one of their own."""

from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple, Protocol

from etcdpy.base.reported_version import ReportedVersion
from etcdpy.clustering.reconfiguration import Reconfiguration
from etcdpy.consensus.interfaces import RaftStatus
from etcdpy.credentials.password_service import Waiter as PasswordWaiter
from etcdpy.credentials.tokens import Tokens
from etcdpy.mvcc.command import Command
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.replica.apply import Outcome
from etcdpy.tree.members import Member
from etcdpy.v3.quota import DbSize


class RequestLimits(NamedTuple):
    """What a client may ask at once; etcd's defaults."""

    operations: int = 128  # of a transaction, in each of its lists
    write_bytes: int = 1536 * 1024
    message_bytes: int = 2048 * 1024  # any request, and answers that are cut into parts
    keys_bytes: int = 2 * 1024**3  # of all keys, with their history; 0: any size


class Times(NamedTuple):
    """How long the member waits, in seconds; etcd's defaults."""

    election_s: float = 1.0
    request_s: float = 7.0  # for an answer that others have to give
    progress_s: float = 600.0  # until a watch that has heard nothing is told of progress
    checkpoint_s: float = 0.0  # until what is left of a long lease is kept; 0: never


class Retention(NamedTuple):
    """How much history stays where nobody compacts: all of it, unless one of these says less."""

    period_ns: int = 0
    revisions: int = 0


class PasswordChecks(Protocol):
    """What takes long with passwords, done aside; see `credentials.secrets`."""

    def hash(self, password: str, waiter: PasswordWaiter, /) -> None:
        """Tell the hash of a new password, as a text."""

    def check(self, hashed: bytes, password: str, waiter: PasswordWaiter, /) -> None:
        """Tell whether a password is the one that was hashed."""


class Backend(Protocol):
    """The member, as the services see it."""

    @property
    def cluster_id(self) -> int:
        """The cluster's id."""

    @property
    def member_id(self) -> int:
        """The member's own id."""

    @property
    def raft(self) -> RaftStatus:
        """Where it stands: the same object for ever, always current."""

    @property
    def keys(self) -> KVStateMachine:
        """The state machine; its `store` is to be taken anew for each call."""

    @property
    def limits(self) -> RequestLimits:
        """What a client may ask."""

    @property
    def times(self) -> Times:
        """How long the member waits."""

    @property
    def retention(self) -> Retention:
        """How much history stays."""

    @property
    def is_capable(self) -> bool:
        """Whether all members know the v3 API."""

    @property
    def has_users(self) -> bool:
        """Whether all members know v3's users."""

    @property
    def has_alarms(self) -> bool:
        """Whether all members know v3's alarms."""

    @property
    def tokens(self) -> Tokens:
        """How clients show that they have logged in."""

    @property
    def secrets(self) -> PasswordChecks:
        """What hashes and checks passwords."""

    @property
    def is_learner(self) -> bool:
        """Whether the member only copies the log."""

    @property
    def is_serving(self) -> bool:
        """Whether the member has finished starting and accepts client requests."""

    def propose(self, command: Command, waiter: Outcome) -> None:
        """Replicate and apply a command, and tell `waiter` what came of it.

        Raises: EtcdError when too much waits already, or the member has stopped.
        """

    def propose_own(self, command: Command) -> None:
        """Have a command applied that no client waits for; there is room for it before theirs.

        Raises: EtcdError, as `propose` does.
        """

    def linearize(self, waiter: Outcome) -> None:
        """Tell `waiter` when `keys` holds all that was acknowledged anywhere before now.

        Raises: EtcdError, as `propose` does.
        """

    def when_swept(self, call_back: Callable[[], None]) -> None:
        """Call back once what was compacted is gone."""

    def repeat(self, interval_s: float, action: Callable[[], None]) -> None:
        """Do something every so many seconds, until the member stops."""

    def send_note(self, member_id: int, note: bytes) -> bool:
        """Say something to the services of another member; tell whether it was sent now.

        It may be lost.
        """

    def hear_notes(self, take: Callable[[int, bytes], None]) -> None:
        """Have `take` called with what others say; it raises PeerError if that means nothing."""

    @property
    def size(self) -> DbSize:
        """How much the keys take on this member."""

    @property
    def reconfiguration(self) -> Reconfiguration:
        """Who changes the members."""

    @property
    def cluster_version(self) -> str:
        """The version that all members have agreed on, empty before they have."""

    @property
    def reported(self) -> ReportedVersion:
        """The etcd version that clients see."""

    @property
    def bumped_revision(self) -> int:
        """The revision that the last `--bump-revision` produced, 0 if there was none."""

    def is_caught_up(self, member_id: int) -> bool:
        """Tell, as the leader, whether a member has nearly all of the log."""

    def move_leader(self, member_id: int, /) -> Awaitable[None]:
        """Have another member lead.  Raises: ReconfigurationError."""

    def members(self) -> Sequence[Member]:
        """Return all members, ascending by id."""

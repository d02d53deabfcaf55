"""Backend: what the handlers need of a member.  The tests give them a small one of their own."""

from collections.abc import Collection, Mapping
from typing import Any, NamedTuple, Protocol

from etcdpy.base.reported_version import ReportedVersion
from etcdpy.http.traffic import Traffic
from etcdpy.replica.apply import Outcome
from etcdpy.tree.command import Command
from etcdpy.tree.event import Event
from etcdpy.tree.members import Member
from etcdpy.tree.watch import Watcher
from etcdpy.v2.auth.access import Authority
from etcdpy.v2.auth.store import Storage


class RaftStatus(NamedTuple):
    """Where the member stands in its log, when a response is written."""

    commit: int
    term: int
    leader_id: int  # 0 when none is known


class Health(Protocol):
    """What probes are told of the member."""

    async def find_problem(
        self, excluded_alarms: Collection[str] = (), *, is_local: bool = False
    ) -> str:
        """Return why the member is not healthy, in etcd's words; empty where it is."""

    async def check(self, page: str, name: str) -> str:
        """Return what is wrong by one check of `livez` or `readyz`; empty where nothing is."""


class Monitor(Protocol):
    """What an operator sees of the member."""

    @property
    def traffic(self) -> Traffic:
        """The counters of requests for keys: one for all listeners of the member."""

    def render_metrics(self) -> bytes:
        """Return the text of `/metrics`."""

    def variables(self) -> Mapping[str, Any]:
        """Return the values of `/debug/vars`, in the order of the answer."""

    async def hash_kv(self, revision: int) -> Mapping[str, int]:
        """Return the checksum of v3's keys up to a revision, and where they are compacted.

        Raises: EtcdError.
        """

    def set_log_level(self, level: str) -> bool:
        """Have every part log from `level` on; False if there is no such level."""

    @property
    def health(self) -> Health:
        """How the member is."""


class Backend(Storage, Protocol):
    """The member, as the handlers of all its listeners see it."""

    cluster_id: int
    #: Whether the cluster was created with a default limit on v2's data; joiners inherit this.
    has_default_quota: bool
    reported: ReportedVersion
    authority: Authority
    monitor: Monitor

    @property
    def cluster_version(self) -> str | None:
        """The agreed cluster version, None until there is one."""

    def raft_status(self) -> RaftStatus:
        """Return commit index, term and leader as they are now: the same object while they stay."""

    def submit(self, command: Command, outcome: Outcome) -> None:
        """Replicate and apply `command`, and tell `outcome` what became of it, once.

        Raises: EtcdError 121 when too much waits already, 120 when the quota is exceeded.
        """

    def get(self, path: bytes, *, is_recursive: bool, is_sorted: bool) -> Event:
        """Read the tree.  Raises: EtcdError; LargeListingError for what has to be frozen."""

    def watch(self, path: bytes, *, is_recursive: bool, is_stream: bool, since: int) -> Watcher:
        """Register a watch.  Raises: EtcdError 401, 121 when there are as many as may be."""

    def unwatch(self, watcher: Watcher) -> None:
        """Forget a watch; harmless when it has ended already."""

    def members(self) -> list[Member]:
        """Return all members, ascending by id."""

    async def add_member(self, peer_urls: tuple[str, ...]) -> Member:
        """Add a member that will be reached at `peer_urls` (ascending), and return it.

        Raises: ReconfigurationError.
        """

    async def update_member(self, member_id: int, peer_urls: tuple[str, ...]) -> None:
        """Give a member other peer URLs (ascending).  Raises: ReconfigurationError."""

    async def remove_member(self, member_id: int) -> None:
        """Remove a member for good.  Raises: ReconfigurationError."""

    def leader(self) -> Member | None:
        """Return the leader, None while there is none."""

    def store_stats(self) -> Mapping[str, int]:
        """Return the operation counters, in the API's names and order."""

    def self_stats(self) -> Mapping[str, Any]:
        """Return the JSON object of `/v2/stats/self`, in the API's field order."""

    def leader_stats(self) -> Mapping[str, Any] | None:
        """Return the JSON object of `/v2/stats/leader`, None when this member does not lead."""

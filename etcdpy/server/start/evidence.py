"""The inputs and the verdicts of `decision.decide`."""

from collections.abc import Collection, Mapping
from enum import Enum, auto
from typing import Final, NamedTuple

from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.server.healing.join_protocol import JoinRequest, JoinResponse
from etcdpy.server.settings.flags.healing import IfEmpty
from etcdpy.tree.stored_membership import Member

#: By URL: the response to a join request, or why there is none. Its `verdict` is one of:
#:
#:     ACCEPTED   a cluster has given this member an ID
#:     REJECTED   an operator has removed this member
#:     WAIT       a member runs there; a `cluster_id` proves that its cluster has run
#:     FOUND      a founder invites this member, and their cluster has had no election yet
#:     JOINER     a process without a usable store runs there, and `request` describes it
type Responses = Mapping[str, JoinResponse | str]

_NO_REQUEST: Final = JoinRequest(b"", "", (), (), 0)


class Settings(NamedTuple):
    """What the flags say about a start."""

    repairs_itself: bool = False  # --auto-repair or --join
    has_join: bool = False
    is_added: bool = False  # --initial-cluster-state=existing, without --join
    is_sole: bool = False  # without --join and discovery, --initial-cluster lists only this member
    has_force_flag: bool = False  # --force-new-cluster
    has_backup_url: bool = False
    if_empty: IfEmpty = IfEmpty.WAIT  # RESTORE is valid only with `has_join` or `is_sole`
    cluster_token: str = ""  # from which founders derive their IDs

    @property
    def heeds_backup(self) -> bool:
        """Whether the member must check its backup before it creates a cluster."""
        return self.has_backup_url and not self.is_added and self.if_empty is not IfEmpty.NEW


class Store(NamedTuple):
    """A usable store."""

    # Whether its last start had --force-new-cluster. A restore counts as such a start. It is None
    # for a copy that lacks the record, and if the start that created the store was interrupted.
    had_force_flag: bool | None = False
    is_waiting: bool = False  # it was created empty, and has not been admitted yet
    # A peer that continues the cluster without this member, or "". None until `Step.ASK_PEERS`.
    continuing_url: str | None = None


class Backup(NamedTuple):
    """The latest listing of --backup-url."""

    url: str = ""
    is_checked: bool = False  # a listing has ended, perhaps with an error
    is_current: bool = False  # it is recent enough to act on
    exists: bool = False  # the last successful listing has found a backup
    problem: str = ""  # why the listing or the last restore has failed, with the remedy


class Listed(NamedTuple):
    """This member's place according to the flags, discovery and the listed peers."""

    member_id: int
    members: tuple[Member, ...]
    has_run: bool = False  # a peer has seen this ID start, so the member has lost its data
    cluster_id: int = 0  # of the running cluster, if the member `is_added`


class Evidence(NamedTuple):
    """What a starting member has found out so far."""

    # The data directory

    store: Store | None = None  # if a usable one is loaded, nothing below matters
    # Otherwise this describes the member, as its peers see it. Its `loss` is one of:
    #
    #     NEW       the directory is empty, and nothing suggests that a cluster exists
    #     EMPTY     it is empty, but the member has learned of a cluster, now or in an earlier run
    #     others    its store is damaged, rolled back or removed from the cluster
    #
    # So NEW and EMPTY differ only in what the member knows, and only NEW may found a cluster.
    request: JoinRequest = _NO_REQUEST
    has_new_store: bool = False  # one has appeared during the wait, as after a late mount
    obstacle: str = ""  # why that store must not be replaced without an operator
    full_disk: str = ""  # a directory that has no room for a new store

    # The peers

    # None until they are asked, which only a member that repairs itself does. It asks those in its
    # flags and in its old data, those that dial it, and those that a member names. With --join,
    # that usually includes itself.
    responses: Responses | None = None
    unlisted_urls: Collection[str] = ()  # those of `responses` that are not in --join
    # Without repairs: a listed peer belongs to a cluster that has served.
    is_cluster_running: bool = False
    diallers: tuple[str, ...] = ()  # the peer URLs of the first member that has dialled this one
    # Former peers have had time to dial, and every dialler has been asked. A member without --join
    # that knows of other members needs no time, because they must admit it.
    has_listened: bool = False
    listed: Listed | None = None  # None until `Step.READ_FLAGS`

    # The backup

    backup: Backup = Backup()
    # Why a new cluster cannot use --backup-url: it names a local folder, but looks like a typo.
    backup_url_error: str = ""


class Resume(NamedTuple):
    """Run with the store in the data directory. The `initial-*` flags do not change its cluster."""

    warning: str = ""  # why --force-new-cluster has no effect


class Force(NamedTuple):
    """Remove all other members from the store in the data directory, and run with it."""


class Found(NamedTuple):
    """Create an empty store as one of the initial members. `founding` admits it."""

    member_id: int
    members: tuple[Member, ...]


class Join(NamedTuple):
    """Set any old store aside, and create an empty one, which the cluster's leader will fill."""

    member_id: int
    cluster_id: int
    members: tuple[Member, ...]
    acceptance: JoinResponse | None = None  # None if the member was added by hand


class Restore(NamedTuple):
    """Restore the backup as the only member of a new cluster, which the others then join.

    If that fails, the directory is empty again, and `Backup.problem` says why.
    """

    is_unconfirmed: bool  # no peer has confirmed the loss, so a dial stops it or its result


class Step(Enum):
    """What the loop does for a `Wait`, before it decides again."""

    PAUSE = auto()  # serve the probes for up to a second, and ask the peers again
    LIST_BACKUP = auto()  # the same, while the backup is listed in the background
    READ_FLAGS = auto()  # find `Evidence.listed`; invalid flags or a failed `is_added` lookup exit
    ASK_PEERS = auto()  # find `Store.continuing_url`
    INSPECT = auto()  # begin again with what the data directory holds now
    FORGET_ID = auto()  # ask again, without `request.former_id`
    ASK_FOR_REPLACEMENT = auto()  # ask again, with `Loss.EMPTY`
    AWAIT_OPERATOR = auto()  # serve the probes, and never decide again


class Wait(NamedTuple):
    """Create nothing yet."""

    reason: str = ""  # for `/readyz` and the log; empty if the wait is routine and short
    step: Step = Step.PAUSE


class Exit(NamedTuple):
    """End the process. The exit code is 0 for a RemovedError, and otherwise 1."""

    error: ConfigError | FatalError


type Decision = Resume | Force | Found | Join | Restore | Wait | Exit

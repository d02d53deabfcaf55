"""Exceptions that cross package boundaries.

The class of an error identifies who is at fault, and therefore how the error is handled.
"""

from collections.abc import Callable

from etcdpy.base.error_texts import ERROR_TEXTS

#: Precedes any advice that destroys a member's data.
SAVE_FIRST = "check your backup, save its data with 'etcdpy salvage', and only then"


class EtcdError(Exception):
    """A v2 API error. The client receives its code, cause and index.

    `cause` is bytes because it can quote keys and values. `index` is the store index at which the
    error occurred, or 0 if the store was not involved.
    """

    def __init__(self, code: int, cause: bytes = b"", index: int = 0) -> None:
        super().__init__(code, cause, index)
        self.code = code
        self.cause = cause
        self.index = index

    def __str__(self) -> str:
        text = ERROR_TEXTS[self.code].message
        return f"{self.code}: {text} ({self.cause.decode('utf-8', 'replace')}) [{self.index}]"


class ReconfigurationError(Exception):
    """A membership change failed. `cause` is etcd's message, and `member_id` the affected member.

    `tree.stored_membership.MembershipFailure` lists the causes that depend on the current
    membership.
    """

    def __init__(self, cause: str, member_id: int) -> None:
        super().__init__(cause)
        self.cause = cause
        self.member_id = member_id


class ConfigError(Exception):
    """The configuration is invalid. The process prints one line and exits with `exit_code`."""

    def __init__(self, message: str, exit_code: int = 1) -> None:
        super().__init__(message)
        self.exit_code = exit_code


class StartFailedError(ConfigError):
    """A configuration error that etcd detects during startup and reports as a failed start."""


class AlreadyBootstrappedError(ConfigError):
    """The data directory is empty, but this member's ID belongs to an earlier store."""


class PeerError(Exception):
    """A peer violated the protocol or has an incompatible version.

    The connection is closed, and the error is counted and logged.
    """


class NoSpaceError(PeerError):
    """A snapshot would not fit on the disk, so it is abandoned before the disk fills up."""


class FatalError(Exception):
    """The disk failed or an invariant is broken. The process logs one line and exits with 1."""


class RolledBackError(FatalError):
    """The data directory lacks entries that this member acknowledged, so it needs a new member ID.

    The leader has those entries, so replacing the member loses nothing.
    """

    def __init__(self, finding: str, remedy: str = "") -> None:
        super().__init__(f"{finding}; {remedy}" if remedy else finding)
        self.finding = finding


class DivergedError(FatalError):
    """The member's state differs from the majority's. Its next start fetches that of a peer."""


class RejectedStoreError(FatalError):
    """Like `AlreadyBootstrappedError`, but found only while the new store waited for admission."""


class InterruptedFoundingError(FatalError):
    """A founder was killed before it had stored the other founders, so it must start over."""


class RemovedError(FatalError):
    """The member has been removed from its cluster."""


class UnreadableVersionError(FatalError):
    """A v3 value is damaged, and the member has no other copy of it.

    This is fatal only for a log entry whose outcome depends on the value. `has_value` returns
    whether the value equals its argument, or None if that cannot be determined. The message names
    the key, so a client, which may have no permission for that key, gets `client_text` instead.
    With `may_recover`, a peer may still supply the value, so such an entry waits and tries again.
    With `is_compacted`, a peer has discarded the version, so its state is past every such entry.
    """

    def __init__(
        self,
        message: str,
        revision: int,
        has_value: Callable[[bytes], bool | None],
        *,
        may_recover: bool = False,
        is_compacted: bool = False,
    ) -> None:
        super().__init__(message)
        self.may_recover = may_recover
        self.is_compacted = is_compacted
        self.client_text = f"etcdserver: a value of revision {revision} is damaged on this member"
        self.has_value = has_value


class ContentError(FatalError):
    """A snapshot has valid checksums, but this version cannot interpret its content.

    This is fatal for a local file. For a snapshot that is being received, the sender is at fault.
    """

"""The exceptions that cross package borders.

An error's class says whose fault it is and therefore how it ends; see the classes below.
"""

from etcdpy.base.error_texts import ERROR_TEXTS


class EtcdError(Exception):
    """A refusal that is a result of the API: the client reads its code, cause and index.

    `cause` is bytes because it can quote keys and values, which are bytes; `index` is the store
    index at which the refusal was decided, 0 where none was.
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
    """A change of the members has no effect; `cause` is etcd's text, `member_id` whom it was about.

    The texts of refusals by the cluster's own state are the values of `tree.members.MembershipFailure`.
    """

    def __init__(self, cause: str, member_id: int) -> None:
        super().__init__(cause)
        self.cause = cause
        self.member_id = member_id


class ConfigError(Exception):
    """What the operator wrote cannot be used; ends as one line and `exit_code`."""

    def __init__(self, message: str, exit_code: int = 1) -> None:
        super().__init__(message)
        self.exit_code = exit_code


class StartFailedError(ConfigError):
    """What etcd finds only when it starts; its line is that of a failed start."""


class PeerError(Exception):
    """The other side broke the protocol or speaks another version: close, count, log."""


class NoSpaceError(PeerError):
    """What a peer sends does not fit on the disk: refused before it is full."""


class FatalError(Exception):
    """Our disk or our invariants: going on would not be truthful; one line and exit code 1."""


class ContentError(FatalError):
    """A snapshot is, byte for byte, as it was written, and makes no sense to this version.

    Of a file of our own that is fatal; of one that is being received it is the sender's fault.
    """

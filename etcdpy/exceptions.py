"""The exceptions of the public Python API. `etcdpy` exports all of them.

A wrong argument raises the built-in `TypeError` or `ValueError` instead.
"""


class Error(Exception):
    """The base class of etcdpy's exceptions."""


class ConfigError(Error, ValueError):
    """The settings of a `Server` are invalid, or its ports or data directory cannot be used."""


class ServerError(Error):
    """A `Server` could not start, or has stopped because of a fatal error."""


class ClientClosedError(Error):
    """The client was used after `close`, or was closed during the call.

    `may_have_applied` is true if that call is a write whose outcome is unknown.
    """

    may_have_applied: bool = False


class RequestError(Error):
    """A request failed.

    `code` is the name of the gRPC status code, such as "UNAVAILABLE". `may_have_applied` is true if
    the request is a write that may have been applied, or may still be, even after you have read the
    key. Repeat it only if it is conditional, or if applying it twice does no harm.
    """

    def __init__(self, message: str, *, code: str = "UNKNOWN", may_have_applied: bool = False):
        super().__init__(message)
        self.code = code
        self.may_have_applied = may_have_applied


class UnavailableError(RequestError, ConnectionError):
    """No endpoint could be reached, the connection was lost, or the cluster has no leader."""


class DeadlineExceededError(RequestError, TimeoutError):
    """The call did not finish within its timeout."""


class CompactedError(RequestError):
    """The requested revision has been compacted.

    For a watch, `compact_revision` is the oldest revision that is still available. etcd does not
    report it for other requests, where it is None.
    """

    compact_revision: int | None = None


class FutureRevisionError(RequestError):
    """The requested revision is newer than the current one, or a watch finds a rollback."""


class AuthenticationError(RequestError):
    """The user name or password is wrong or missing."""


class PermissionDeniedError(RequestError):
    """The user's roles do not allow the request."""


class NoSpaceError(RequestError):
    """The cluster is over its quota or has a full disk, and rejects writes that add data."""


class NotFoundError(RequestError):
    """The user, role or member does not exist."""


class LeaseNotFoundError(NotFoundError):
    """The lease does not exist: it has expired, or was revoked or never granted."""


class AlreadyExistsError(RequestError):
    """The lease, user, role or member already exists."""


class LeaseLostError(Error):
    """A lease or the key of a lock or an election is gone, so another client may hold it now."""


class LockTimeoutError(Error, TimeoutError):
    """A lock was not acquired, or an election not won, within the timeout."""

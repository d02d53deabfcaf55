"""Turns gRPC statuses into the public exceptions, with messages that say what to do.

A message begins with the server's own text where there is one, because users search for it.
"""

from collections.abc import Sequence
from typing import Final

from etcdpy import exceptions
from etcdpy.base.go.grpc_codes import Code, describe_status
from etcdpy.client.core.options import CANCELED, CLOSED
from etcdpy.exceptions import ClientClosedError, Error, RequestError
from etcdpy.http.grpc.client_call import TIMED_OUT, Status
from etcdpy.pb import errors

_CODE_NAMES: Final = {code: name for name, code in vars(Code).items() if name.isupper()}
_TOO_LARGE: Final = "message larger than max"
_SMALLER: Final = "Send less data, or raise the server's --max-request-bytes (1.5 MiB by default)."
_UNKNOWN_OUTCOME: Final = (
    "The write may have been applied, or may still be; repeat it only if applying it twice is safe."
)
_LOG_IN: Final = "Pass a valid user= and password= to the client."

#: The exception and the advice for a status whose text contains the key. The first match counts.
_BY_TEXT: Final[dict[str, tuple[type[RequestError], str]]] = {
    errors.COMPACTED.text: (exceptions.CompactedError, "Read again at the current revision."),
    errors.FUTURE_REVISION.text: (exceptions.FutureRevisionError, ""),
    errors.LEASE_NOT_FOUND.text: (
        exceptions.LeaseNotFoundError,
        "The lease has expired or was revoked; create a new one.",
    ),
    errors.NO_SPACE.text: (
        exceptions.NoSpaceError,
        "Run 'etcdctl cluster status'. If it names full disks, free space on them. Otherwise delete"
        " keys, compact and defragment, then disarm the NOSPACE alarm.",
    ),
    errors.AUTH_FAILED.text: (exceptions.AuthenticationError, _LOG_IN),
    errors.USER_EMPTY.text: (exceptions.AuthenticationError, _LOG_IN),
    errors.INVALID_TOKEN.text: (exceptions.AuthenticationError, _LOG_IN),
    errors.OLD_AUTH_REVISION.text: (exceptions.AuthenticationError, ""),
    errors.PERMISSION_DENIED.text: (
        exceptions.PermissionDeniedError,
        "Grant the permission to one of the user's roles, or connect as another user.",
    ),
    # Before 3.6, Defragment, HashKV and Snapshot have texts of their own, with the code UNKNOWN.
    "auth: user name is empty": (exceptions.AuthenticationError, _LOG_IN),
    "auth: invalid auth token": (exceptions.AuthenticationError, _LOG_IN),
    "auth: user not found": (exceptions.AuthenticationError, _LOG_IN),
    "auth: permission denied": (exceptions.PermissionDeniedError, "This needs the root role."),
    errors.USER_NOT_FOUND.text: (exceptions.NotFoundError, ""),
    errors.ROLE_NOT_FOUND.text: (exceptions.NotFoundError, ""),
    errors.LEASE_EXISTS.text: (exceptions.AlreadyExistsError, ""),
    errors.USER_EXISTS.text: (exceptions.AlreadyExistsError, ""),
    errors.ROLE_EXISTS.text: (exceptions.AlreadyExistsError, ""),
    "etcdserver: Peer URLs already exists": (exceptions.AlreadyExistsError, ""),
    "etcdserver: member ID already exist": (exceptions.AlreadyExistsError, ""),
    errors.REQUEST_TOO_LARGE.text: (RequestError, _SMALLER),
    _TOO_LARGE: (RequestError, _SMALLER),
    errors.TOO_MANY_OPERATIONS.text: (
        RequestError,
        "Split the transaction, or raise the server's --max-txn-ops (128 by default).",
    ),
    errors.DUPLICATE_KEY.text: (RequestError, "A transaction can write each key only once."),
}
_BY_CODE: Final[dict[int, type[RequestError]]] = {
    Code.NOT_FOUND: exceptions.NotFoundError,
    Code.ALREADY_EXISTS: exceptions.AlreadyExistsError,
    Code.PERMISSION_DENIED: exceptions.PermissionDeniedError,
    Code.UNAUTHENTICATED: exceptions.AuthenticationError,
}
#: The advice for a connection failure whose text contains the key. The first match counts.
_CONNECTION_ADVICE: Final = {
    "; ": "",  # a semicolon means that the client core has already added advice
    "certificate verify failed": "Check ca_file=, and that the certificate names this host.",
    "TLS handshake": "Check the endpoint's scheme, cert_file= and key_file=.",
    "too many open files": "Raise the limit with `ulimit -n`, or close unused watches and clients.",
    "no such host": "Check the host name.",
    "for learner": "Add the endpoint of a voting member.",
    "etcdserver:": "Check that a majority of the members is running and connected.",
    "": "Check that etcd is running and that this is its client URL.",
}


def error_of(
    status: Status,
    *,
    may_have_applied: bool = False,
    cause: str = "",
    endpoints: Sequence[str] = (),
    timeout_s: float | None = None,
) -> Error:
    """Return the exception for a failed call or stream.

    `cause` is why no server was available, if the deadline passed while the client tried again.
    """
    if status == CLOSED:
        return closed_error(may_have_applied=may_have_applied)
    code = _effective_code(status, has_deadline=timeout_s is not None)
    text = status.text
    where = ", ".join(endpoints) or "the endpoints"
    within = "in time" if timeout_s is None else f"within {timeout_s:g} s"
    kind: type[RequestError]
    if code == Code.UNAVAILABLE or (code == Code.DEADLINE_EXCEEDED and cause):
        reason = text if code == Code.UNAVAILABLE else cause
        if len(endpoints) == 1:
            # The message names the endpoint, so the reason need not repeat it.
            _, _, address = where.partition("://")
            reason = reason.removeprefix(f"{where}: ").removeprefix(f"{address}: ")
        state = "is unavailable" if code == Code.UNAVAILABLE else f"was not available {within}"
        kind = exceptions.UnavailableError
        code = Code.UNAVAILABLE
        text = f"etcd at {where} {state}: {reason}"
        advice = next(advice for part, advice in _CONNECTION_ADVICE.items() if part in reason)
    elif code == Code.DEADLINE_EXCEEDED:
        kind = exceptions.DeadlineExceededError
        code = Code.DEADLINE_EXCEEDED
        text = f"etcd at {where} did not respond {within}"
        advice = "Check the cluster's health, or pass a longer timeout=."
    else:
        default = _BY_CODE.get(code, RequestError), ""
        kind, advice = next((row for part, row in _BY_TEXT.items() if part in text), default)
    if may_have_applied:
        advice = f"{_UNKNOWN_OUTCOME} {advice}".rstrip()
    return kind(
        f"{text}. {advice}" if advice else text,
        code=_CODE_NAMES.get(code, "UNKNOWN"),
        may_have_applied=may_have_applied,
    )


def _effective_code(status: Status, *, has_deadline: bool) -> int:
    """Return the code that a status means; etcd reports a timeout or a shutdown in several ways."""
    is_reset = "RST_STREAM" in status.text
    is_reset_at_deadline = is_reset and has_deadline and status.code == Code.CANCELED
    if status.text == TIMED_OUT.text or is_reset_at_deadline:
        return Code.DEADLINE_EXCEEDED
    if is_reset or status.text == CANCELED.text:
        return Code.UNAVAILABLE
    return status.code


def status_of_reason(reason: str) -> Status:
    """Return the status for the reason with which a server has cancelled a watch."""
    for code in _CODE_NAMES:
        if reason.startswith(start := describe_status(code, "")):
            return Status(code, reason.removeprefix(start))
    return Status(Code.CANCELED, reason or "the server has cancelled the watch")


def compacted_error(revision: int, compact_revision: int) -> exceptions.CompactedError:
    """Return the exception for a watch that needs the events from `revision` on."""
    error = exceptions.CompactedError(
        f"{errors.COMPACTED.text}. The watch needs revision {revision}, but the oldest is"
        f" {compact_revision}. Read the keys again, and watch from the revision after that read.",
        code=_CODE_NAMES[Code.OUT_OF_RANGE],
    )
    error.compact_revision = compact_revision
    return error


def rollback_error(revision: int) -> exceptions.FutureRevisionError:
    """Return the exception for a watch whose cluster no longer has `revision`."""
    return exceptions.FutureRevisionError(
        f"{errors.FUTURE_REVISION.text}. The watch had reached revision {revision}, so the cluster"
        " was restored or replaced. Read the keys again, and start a new watch.",
        code=_CODE_NAMES[Code.OUT_OF_RANGE],
    )


def closed_error(*, may_have_applied: bool = False) -> ClientClosedError:
    """Return the exception for the use of a closed client."""
    if may_have_applied:
        error = ClientClosedError(f"the client was closed during the call. {_UNKNOWN_OUTCOME}")
        error.may_have_applied = True
        return error
    return ClientClosedError(
        "the client is closed. Use it inside its `with` block, or create a new client."
    )


def pickling_error() -> TypeError:
    """Return the exception for an attempt to pickle a client, which would include its password."""
    return TypeError(
        "a client cannot be pickled; pass its endpoints, and create one in each process"
    )


def malformed_error(
    error: ValueError, endpoints: Sequence[str], *, may_have_applied: bool
) -> RequestError:
    """Return the exception for a response that cannot be decoded."""
    text = f"the response from {', '.join(endpoints)} is not valid for etcd's v3 API: {error}"
    return RequestError(text, code=_CODE_NAMES[Code.INTERNAL], may_have_applied=may_have_applied)


def is_too_large(error: RequestError) -> bool:
    """Return whether a request or its response has exceeded a gRPC message size limit."""
    return _TOO_LARGE in str(error)

"""Client: calls to a cluster, until one of its servers answers or time is over.

A server that cannot be reached is passed over, and tried again: it may be starting.  A call whose
request has reached a server is made again only where it changes nothing.
Source: spec/v3/etcdctl3.md sections 3 to 5.
"""

import os
import sys
import time
from binascii import b2a_base64
from importlib import import_module
from typing import Final, NamedTuple, TypeVar

from etcdpy.base.error_texts import NOT_CAPABLE
from etcdpy.base.grpc_codes import Code, describe_status
from etcdpy.base.later import ssl
from etcdpy.ctl.errors import NO_CONNECTION, CallError
from etcdpy.ctl.messages import Login, LoginAnswer, Message
from etcdpy.http.http2.blocking_client import BlockingClient, BlockingStream
from etcdpy.http.http2.client_connection import LATE, Status
from etcdpy.http.http2.endpoints import Endpoint
from etcdpy.http.http2.fields import Field
from etcdpy.pb.refusals import AUTH_DISABLED, INVALID_TOKEN, OLD_AUTH_REVISION, V2_ROOT_NEEDED

_M = TypeVar("_M", bound=Message)

#: What a client may send in one message; etcd's clients have this bound.
_REQUEST_BYTES_MAX: Final = 2 * 1024 * 1024
_PAUSE_S: Final = 0.02
_PAUSE_S_MAX: Final = 1.0
#: Calls that change nothing.
_REPEATABLE: Final = (
    "KV/Range",
    "Cluster/MemberList",
    "Maintenance/Status",
    "Maintenance/HashKV",
    "Lease/LeaseLeases",
    "Lease/LeaseTimeToLive",
)
#: What is said of a token that counts no longer, before anything is done.
_OVER: Final = (INVALID_TOKEN.text, OLD_AUTH_REVISION.text)
#: What a member says until its cluster has agreed on a version, a moment after its start.
_STARTING: Final = NOT_CAPABLE.decode()


class Security(NamedTuple):
    """How servers are reached, and as whom."""

    has_tls: bool  # for an endpoint that does not say
    tls: "ssl.SSLContext | None"
    user: str
    password: str

    @staticmethod
    def of(
        *,
        cert: str,
        key: str,
        cacert: str,
        is_plain: bool,
        is_trusting: bool,
        user: str,
        password: str,
    ) -> "Security":
        """Return it from what was given.  Raises: ArgumentsError for files that can't be used."""
        context = None
        has_tls = bool(cert or key or cacert or not is_plain)
        if has_tls:
            make = import_module("etcdpy.ctl.certificates").context_of
            context = make(cert, key, cacert, is_trusting=is_trusting)
        if user and not password:
            user, colon, password = user.partition(":")
            if not colon:
                password = import_module("etcdpy.ctl.prompts").ask("Password: ")
        return Security(has_tls, context, user, password)


class Client:
    """The cluster, or one server, to who asks."""

    def __init__(
        self,
        endpoints: list[str],
        security: Security,
        timeout_s: float | None,
        dial_s: float,
        *,
        is_patient: bool = False,
    ) -> None:
        """`timeout_s`: how long a short call may take, None: for ever; `dial_s`: to connect once.

        `is_patient`: servers may still be starting; else a call ends at once if all refuse.
        """
        self.timeout_s = timeout_s
        self.is_patient = is_patient
        #: Whether a server was ever reached; None until one was asked.
        self.was_reached: bool | None = None
        self._endpoints = endpoints
        self._is_explained = False
        self._security = security
        self._fields: tuple[Field, ...] = ()
        self._is_known = not (security.user and security.password)
        usable = [one for one in map(_full, endpoints) if _is_usable(one)]
        self._transport = (
            BlockingClient(usable, security.tls, has_tls=security.has_tls, connect_s=dial_s)
            if usable
            else None
        )

    def call(
        self,
        method: str,
        request: Message | bytes,
        answer: type[_M],
        *,
        has_limit: bool = True,
    ) -> _M:
        """Make a call, as `KV/Range`; without a limit it waits for a server.  Raises: CallError."""
        self._log_in()
        limit_s = self.timeout_s if has_limit else None
        path, is_repeatable = _path(method), method in _REPEATABLE
        try:
            return answer.read(self._call(path, request, limit_s, is_repeatable))
        except CallError as error:
            needs_v2_root = str(error) == V2_ROOT_NEEDED.text and bool(self._security.password)
            if not needs_v2_root and (not self._fields or str(error) not in _OVER):
                raise
        if needs_v2_root:
            return answer.read(self._call_as_v2_user(path, request, limit_s))
        self._is_known = False
        self._log_in()
        return answer.read(self._call(path, request, limit_s, is_repeatable))

    def _call_as_v2_user(self, path: str, request: Message | bytes, limit_s: float | None) -> bytes:
        """Make one call with `--user` as v2 credentials.  Raises: CallError."""
        login = os.fsencode(f"{self._security.user}:{self._security.password}")
        former = self._fields
        self._fields = ((b"authorization", b"Basic " + b2a_base64(login, newline=False)),)
        try:
            return self._call(path, request, limit_s, False)
        finally:
            self._fields = former

    def open(
        self, method: str, request: Message | None = None, *, has_limit: bool = False
    ) -> BlockingStream:
        """Begin a call of several messages, however long it takes.

        With a limit it ends at once if all servers refuse.  Raises: CallError.
        """
        self._log_in()
        pause_s = _PAUSE_S
        while True:
            stream = self.transport.open(_path(method), fields=self._fields)
            is_refused = stream.status is not None and stream.is_untouched
            self.was_reached = self.was_reached or not is_refused
            if not is_refused:
                break
            if self._is_hopeless() and has_limit:
                raise error_of(LATE)
            time.sleep(pause_s)
            pause_s = min(pause_s * 2, _PAUSE_S_MAX)
        if request is not None:
            stream.send(request.encode(), is_last=True)
        return stream

    @property
    def transport(self) -> BlockingClient:
        """What carries the calls.  Raises: CallError."""
        if self._transport is None:
            self.was_reached = False
            self._explain()
            raise error_of(LATE)
        return self._transport

    def expire_token(self, status: Status) -> bool:
        """Return whether a stream ended because its token expired; the next call logs in again."""
        if not self._fields or status.text not in _OVER:
            return False
        self._is_known = False
        return True

    def close(self) -> None:
        """Leave the server."""
        if self._transport is not None:
            self._transport.close()

    def _call(
        self, path: str, request: Message | bytes, limit_s: float | None, is_repeatable: bool
    ) -> bytes:
        """Raises: CallError."""
        message = request.encode() if isinstance(request, Message) else request
        if len(message) > _REQUEST_BYTES_MAX:
            text = (
                f"trying to send message larger than max ({len(message)} vs. {_REQUEST_BYTES_MAX})"
            )
            raise error_of(Status(Code.RESOURCE_EXHAUSTED, text))
        end_s = None if limit_s is None else time.monotonic() + limit_s
        pause_s = _PAUSE_S
        while True:
            left_s = None if end_s is None else end_s - time.monotonic()
            answer = self.transport.call(path, message, fields=self._fields, timeout_s=left_s)
            if left_s is None or left_s > 0:  # else nobody was asked
                self.was_reached = self.was_reached or not answer.is_untouched
            if answer.status.is_ok:
                return answer.message
            is_again = answer.status.code == Code.UNAVAILABLE and (
                answer.is_untouched
                or answer.status.text == _STARTING
                or (is_repeatable and not _is_refusal(answer.status))
            )
            if answer.status.code == Code.DEADLINE_EXCEEDED:
                self._explain()
            if not is_again:
                raise error_of(answer.status)
            if self._is_hopeless():
                raise error_of(LATE)
            time.sleep(pause_s if left_s is None else max(0.0, min(pause_s, left_s)))
            pause_s = min(pause_s * 2, _PAUSE_S_MAX)

    def _is_hopeless(self) -> bool:
        """Tell whether to give up, now that one try has failed, and say why it has.

        Who is patient hears it at the end, if there is one.
        """
        if self.was_reached or (self.is_patient and self.timeout_s is not None):
            return False
        return self._explain() and not self.is_patient

    def _explain(self) -> bool:
        """Say once why no server answers; tell whether waiting is of no use."""
        if self._is_explained or (self.timeout_s is not None and self.timeout_s <= 0):
            return False
        self._is_explained = True
        sys.stdout.flush()
        security, explain = self._security, import_module("etcdpy.ctl.reasons").explain
        return bool(explain(self._endpoints, security.tls, has_tls=security.has_tls))

    def _log_in(self) -> None:
        """Be who the user is, once.  Raises: CallError."""
        if self._is_known:
            return
        self._is_known, self._fields = True, ()
        login = Login(name=self._security.user, password=self._security.password)
        try:
            data = self._call(_path("Auth/Authenticate"), login, self.timeout_s, True)
        except CallError as error:
            if str(error) != AUTH_DISABLED.text:
                raise CallError(str(error), error.status, NO_CONNECTION) from None
        else:
            self._fields = ((b"token", LoginAnswer.read(data).token.encode()),)


def error_of(status: Status) -> CallError:
    """Return what a call's end means, in the words of etcd's client."""
    text = status.text
    if status.code == Code.DEADLINE_EXCEEDED:
        text = "context deadline exceeded"
    elif not _is_refusal(status):
        text = describe_status(status.code, text)
    return CallError(text, status.code)


def _is_refusal(status: Status) -> bool:
    """Tell whether etcd itself has refused, and not what carries its answers."""
    return status.text.startswith("etcdserver: ")


def _path(method: str) -> str:
    return f"/etcdserverpb.{method}"


def _full(endpoint: str) -> str:
    """Return an endpoint with the slashes that a socket's file may lack."""
    scheme, colon, rest = endpoint.partition(":")
    if colon and scheme in ("unix", "unixs") and not rest.startswith("//"):
        return f"{scheme}://{rest}"
    return endpoint


def _is_usable(endpoint: str) -> bool:
    """Tell whether it can ever be reached."""
    try:
        Endpoint.parse(endpoint)
    except ValueError:
        return False
    return True

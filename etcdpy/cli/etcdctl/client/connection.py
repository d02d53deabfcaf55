"""A command's connection to its cluster: the client core with etcdctl's errors and hints.

Source: spec/v3/etcdctl3.md sections 3 to 5.
"""

from __future__ import annotations  # a field's annotation must not load a lazy module

import os
import sys
import time
from typing import Final, NamedTuple

from etcdpy.base.go.grpc_codes import Code, describe_status
from etcdpy.base.lazy import ssl
from etcdpy.cli.etcdctl.errors import NO_CONNECTION, UNKNOWN_RESULT, CallError
from etcdpy.client.core.blocking import BlockingChannel, BlockingStream
from etcdpy.client.core.credentials import STALLED_LOGIN_CODES, Credentials
from etcdpy.client.core.options import CANCELED, ChannelOptions
from etcdpy.client.core.retry import may_have_applied
from etcdpy.http.grpc.client_call import TIMED_OUT, Status
from etcdpy.http.grpc.endpoints import usable_endpoints
from etcdpy.pb.messages import Message

#: After this many seconds, a command without a timeout prints why it is still waiting.
_EXPLAIN_AFTER_S: Final = 2.0
#: With these codes, a call has ended without a verdict from the cluster.
_INTERRUPTIONS: Final = (Code.DEADLINE_EXCEEDED, Code.INTERNAL, Code.UNAVAILABLE)


class SecurityConfig(NamedTuple):
    """The TLS settings and credentials of a connection."""

    has_tls: bool  # the default for endpoints without a scheme
    tls: ssl.SSLContext | None
    user: str
    password: str
    token: str = ""  # replaces the user and password
    cert_file: str = ""  # for hints

    @staticmethod
    def of(
        *,
        cert: str,
        key: str,
        cacert: str,
        is_cleartext: bool,
        skips_verification: bool,
        user: str,
        password: str,
        token: str = "",
    ) -> SecurityConfig:
        """Build the settings from flag values, prompting for a missing password.

        Raises: ArgumentsError if a certificate file cannot be used.
        """
        context = None
        has_tls = bool(cert or key or cacert or not is_cleartext)
        if has_tls or skips_verification:
            from etcdpy.cli.etcdctl.client.tls import make_tls_context

            context = make_tls_context(cert, key, cacert, skips_verification=skips_verification)
        if token:
            return SecurityConfig(has_tls, context, "", "", token, cert)
        if user and not password:
            user, colon, password = user.partition(":")
            if not colon:
                from etcdpy.cli.etcdctl.output import prompts

                password = prompts.read_password("Password: ")
        return SecurityConfig(has_tls, context, user, password, cert_file=cert)


class Client:
    """A blocking gRPC client for a cluster or a single server."""

    def __init__(
        self,
        endpoints: list[str],
        security: SecurityConfig,
        timeout_s: float | None,
        options: ChannelOptions,
        *,
        keeps_dialing: bool = False,
    ) -> None:
        """Create a client without connecting yet.

        `timeout_s` limits a unary call and the wait for the first server; None means no limit. With
        `keeps_dialing`, the client also retries errors that are usually permanent, such as TLS
        errors.
        """
        self.timeout_s = timeout_s
        #: Whether any server was ever reached; None before the first attempt.
        self.was_reached: bool | None = None
        #: Set by a command that reports the failures itself.
        self.is_quiet = False
        self._keeps_dialing = keeps_dialing
        self._endpoints = endpoints
        self._dial_timeout_s = options.dial_timeout_s
        self._is_explained = False
        self._security = security
        login = map(os.fsencode, (security.user, security.password, security.token))
        usable = list(usable_endpoints(endpoints))
        self._transport = (
            BlockingChannel(
                usable, security.tls, options, Credentials(*login), has_tls=security.has_tls
            )
            if usable
            else None
        )

    def call[M: Message](
        self,
        method: str,
        request: Message | bytes,
        response_type: type[M],
        *,
        has_deadline: bool = True,
        is_idempotent: bool = False,
    ) -> M:
        """Call a method such as `KV/Range`, or a path, and return its response. Raises: CallError.

        If `has_deadline` is false, the timeout applies only to the wait for the first server.
        `is_idempotent` allows a write to be retried like a read.
        """
        message = request.encode() if isinstance(request, Message) else request
        if error := self.transport.options.find_size_error(message):
            raise error_of(error)
        began_s = time.monotonic()
        time_limit_s = self.timeout_s if has_deadline else None
        # If a login is needed, `connect` waits for the server instead, under its own time limit.
        if not self.transport.credentials.needs_login:
            self._wait_for_server(self.timeout_s)
            if time_limit_s is not None:
                time_limit_s -= time.monotonic() - began_s
        channel = self.connect()
        path = _path(method)
        response = channel.call(path, message, timeout_s=time_limit_s, is_idempotent=is_idempotent)
        if response.status.code == Code.DEADLINE_EXCEEDED:
            self._explain()
        elif response.status.code in (Code.UNAVAILABLE, Code.RESOURCE_EXHAUSTED):
            self._explain_error(response.status.text)
        if response.status.code in _INTERRUPTIONS and not (is_idempotent or self.is_quiet):
            lists_alarms = method == "Maintenance/Alarm" and not message
            if may_have_applied(path, response) and not lists_alarms:
                # On a line of its own, because scripts match etcd's text of the error.
                print(f"etcdctl: {UNKNOWN_RESULT}", file=sys.stderr)
        if not response.status.is_ok:
            raise error_of(response.status)
        return response_type.read(response.message)

    def open(
        self,
        method: str,
        request: Message | None = None,
        *,
        has_deadline: bool = False,
        metadata: tuple[tuple[bytes, bytes], ...] = (),
    ) -> BlockingStream:
        """Open a stream; `has_deadline` applies to the wait for a server. Raises: CallError."""
        stream = self.connect(has_deadline=has_deadline).open(_path(method), metadata=metadata)
        if request is not None:
            stream.send(request.encode(), is_last=True)
        return stream

    def connect(self, *, has_deadline: bool = True) -> BlockingChannel:
        """Wait for the first server and log in; return the channel. Raises: CallError."""
        if not self.transport.credentials.needs_login:
            self._wait_for_server(self.timeout_s if has_deadline else None)
        elif status := self._log_in():
            raise self._login_error(status)
        return self.transport

    def call_if_login_stalls(
        self, method: str, message: bytes, metadata: tuple[tuple[bytes, bytes], ...] = ()
    ) -> bytes | None:
        """Log in, or if that stalls, as it does without a quorum, call a method without a token.

        Return the response of that call. A login that is merely slow gets its whole timeout.
        Raises: CallError, with the login's error if both fail.
        """
        channel = self.transport
        if not channel.credentials.needs_login:
            return None
        if (status := self._log_in()) is None:
            return None
        if status.code in STALLED_LOGIN_CODES:
            path = _path(method)
            timeout_s = self.timeout_s
            response = channel.call(
                path, message, timeout_s=timeout_s, metadata=metadata, is_idempotent=True
            )
            if response.status.is_ok:
                return response.message
        raise self._login_error(status)

    def log_in_if_possible(self) -> None:
        """Log in, or if that stalls let the next call carry the password. Raises: CallError."""
        credentials = self.transport.credentials
        if not credentials.needs_login:
            return
        status = self._log_in()
        if status is not None and not credentials.skip_login_after(status.code):
            raise self._login_error(status)

    def _log_in(self) -> Status | None:
        """Return the error of a login that has failed. Raises: CallError if no server responds."""
        # etcd's etcdctl applies --dial-timeout to the login, so scripts may have raised that flag.
        time_limit_s = None if self.timeout_s is None else max(self.timeout_s, self._dial_timeout_s)
        deadline_s = None if time_limit_s is None else time.monotonic() + time_limit_s
        self._wait_for_server(time_limit_s)
        return self.transport.log_in(deadline_s)

    def _login_error(self, status: Status) -> CallError:
        if status.code == Code.DEADLINE_EXCEEDED:
            self._explain()
        return CallError(str(error_of(status)), status.code, NO_CONNECTION)

    @property
    def transport(self) -> BlockingChannel:
        """The channel, which may not be connected yet. Raises: CallError."""
        if self._transport is None:
            self.was_reached = False
            self._explain()
            raise error_of(TIMED_OUT)
        return self._transport

    def close(self) -> None:
        """Close the connections."""
        if self._transport is not None:
            self._transport.close()

    def _wait_for_server(self, time_limit_s: float | None) -> None:
        """Dial until a server responds, because it may still be starting. Raises: CallError."""
        if self.was_reached:
            return
        if time_limit_s is not None and time_limit_s <= 0:
            raise error_of(TIMED_OUT)
        channel = self.transport
        end_s = time.monotonic() + (_EXPLAIN_AFTER_S if time_limit_s is None else time_limit_s)
        error = channel.connect(end_s, tries_once=True)
        if error and error.code == Code.UNAVAILABLE and not self._is_failure_permanent():
            error = channel.connect(end_s)
        if error and error != CANCELED:
            self._explain()
            error = channel.connect(None) if time_limit_s is None else TIMED_OUT
        # A cancelled attempt does not show whether a server can be reached.
        self.was_reached = None if error == CANCELED else (error is None)
        if error:
            raise error_of(error)

    def _is_failure_permanent(self) -> bool:
        """Return whether every endpoint fails with an error that retrying will not fix."""
        if self._keeps_dialing:
            return False
        security = self._security
        from etcdpy.cli.etcdctl.client import diagnostics

        return diagnostics.are_failures_permanent(
            self._endpoints, security.tls, has_tls=security.has_tls
        )

    def _explain_error(self, error: str) -> None:
        """Print the cause of a server's error, at most once per client."""
        if not (self._is_explained or self.is_quiet):
            from etcdpy.cli.etcdctl.client import diagnostics

            endpoint = self.transport.balancer.current
            security = self._security
            self._is_explained = diagnostics.explain_error(
                error, endpoint, security.tls, has_tls=security.has_tls
            )

    def explain_condition(self) -> None:
        """Print what is wrong with the current member, unless a failure has been explained."""
        if not self._is_explained and self.was_reached:
            from etcdpy.cli.etcdctl.client import diagnostics

            endpoint = self.transport.balancer.current
            security = self._security
            if text := diagnostics.find_condition(endpoint, security.tls, has_tls=security.has_tls):
                diagnostics.print_condition(endpoint, text)

    def _explain(self) -> None:
        """Print why no server responds, at most once per client."""
        has_no_time = self.timeout_s is not None and self.timeout_s <= 0
        if self._is_explained or self.is_quiet or has_no_time:
            return
        self._is_explained = True
        sys.stdout.flush()
        from etcdpy.cli.etcdctl.client import diagnostics

        diagnostics.explain(
            self._endpoints,
            self._security.tls,
            has_tls=self._security.has_tls,
            was_reached=bool(self.was_reached),
            cert_file=self._security.cert_file,
        )


def error_of(status: Status) -> CallError:
    """Convert a gRPC status to an error with the same text as in etcd's Go client."""
    text = status.text
    if status.code == Code.DEADLINE_EXCEEDED:
        text = "context deadline exceeded"
    elif status != CANCELED and not _is_etcd_error(status):
        text = describe_status(status.code, text)
    return CallError(text, status.code)


def _is_etcd_error(status: Status) -> bool:
    """Return whether the error comes from the etcd server rather than from the gRPC transport."""
    return status.text.startswith("etcdserver: ")


def _path(method: str) -> str:
    return method if method.startswith("/") else f"/etcdserverpb.{method}"

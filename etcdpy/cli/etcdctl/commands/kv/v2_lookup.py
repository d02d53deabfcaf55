"""Prints a hint when a key, user or role is missing from v3, but the same server has it in v2."""

import os
import sys
import time
from typing import Final

from etcdpy.cli.common.http1 import (
    HttpError,
    HttpRequest,
    Limits,
    Response,
    Server,
    escape,
    send_request,
)
from etcdpy.cli.etcdctl.client.api_status import has_v2_keys
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.terminal import printable
from etcdpy.http.grpc.endpoints import Endpoint

#: A hint is not worth a long wait.
_TIMEOUT_S: Final = 0.5
#: Checking a password is slow on purpose.
_LOGIN_TIMEOUT_S: Final = 2.0
_FOUND: Final = 200
_UNAUTHORIZED: Final = 401


def hint_if_in_v2(invocation: Invocation, key: str, purpose: str = "to read it") -> None:
    """Print a hint if the server that has responded has this key or directory in its v2 store."""
    path = key.strip("/")
    target = _target_of(path)
    response = _get(invocation, target)
    # A cluster without v2 keys gets no failed login in its audit log.
    if _should_log_in(invocation, response) and has_v2_keys(invocation.client):
        response = _get(invocation, target, _login_of(invocation))
    if _is_found(response, path):
        what = f"{printable(f'/{path}')} exists" if path else "/ has keys"
        _print_hint(what, purpose)


def hint_if_account_in_v2(invocation: Invocation, kind: str) -> None:
    """Print a hint if v2 has the `user` or the `role` that the command has not found in v3."""
    names, _ = invocation.command.read_usage()
    name = dict(zip(names, invocation.arguments, strict=False)).get(f"{kind} name")
    if not name or (kind, name) == ("role", "root"):  # v2 always has this role
        return
    target = f"/v2/auth/{kind}s/{escape(name)}"
    response = _get(invocation, target)
    if _should_log_in(invocation, response):
        response = _get(invocation, target, _login_of(invocation))
    if response is not None and response.status == _FOUND:
        _print_hint(f"the {kind} {printable(name)} exists", "to manage it")


def hint_at_v2_export(invocation: Invocation) -> None:
    """After an empty export, print a hint if the v2 store has any keys."""
    # The status also covers v2 authentication and hidden keys, but etcd does not report one.
    if has_v2_keys(invocation.client) or _is_found(_get(invocation, _target_of("")), ""):
        text = "no v3 key was found, but the v2 store has keys: set ETCDCTL_API=2 to export those"
        print(f"etcdctl: {text}", file=sys.stderr)


def _print_hint(what: str, purpose: str) -> None:
    print(f"etcdctl: {what} only in the v2 store: set ETCDCTL_API=2 {purpose}", file=sys.stderr)


def _should_log_in(invocation: Invocation, response: Response | None) -> bool:
    """Return whether to try the command's user on the v2 API, which has its own users.

    A script must not wait for the password check.
    """
    if response is None or response.status != _UNAUTHORIZED:
        return False
    return sys.stdout.isatty() and sys.stderr.isatty() and bool(invocation.security.password)


def _login_of(invocation: Invocation) -> bytes:
    return os.fsencode(f"{invocation.security.user}:{invocation.security.password}")


def _target_of(path: str) -> str:
    # A serializable read works without a quorum, and so must its hint.
    return f"/v2/keys/{escape(path, '/')}?quorum=false"


def _get(invocation: Invocation, target: str, login: bytes = b"") -> Response | None:
    """Send a v2 read to the command's own server, and with its TLS settings.

    Another endpoint may never have received the password, so it must not get `login`.
    """
    security = invocation.security
    current = invocation.client.transport.balancer.current
    try:
        server = Server.of(Endpoint.parse(current, has_tls=security.has_tls), security.tls)
        request = HttpRequest("GET", target, login=login)
        limits = Limits(deadline_s=time.monotonic() + (_LOGIN_TIMEOUT_S if login else _TIMEOUT_S))
        return send_request(server, request, limits)
    except HttpError, OSError, ValueError:
        return None  # the hint is optional


def _is_found(response: Response | None, path: str) -> bool:
    if response is None or response.status != _FOUND:
        return False
    # The v2 root always exists, so it counts only if it has entries.
    return bool(path) or b'"nodes"' in response.body

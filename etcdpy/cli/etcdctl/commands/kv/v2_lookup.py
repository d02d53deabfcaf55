"""Prints a hint when a key is missing from v3 but exists in the v2 store of the same server."""

import sys
import time
from typing import Final

from etcdpy.cli.common.http1 import HttpError, HttpRequest, Limits, Server, escape, send_request
from etcdpy.cli.etcdctl.client.api_status import has_v2_keys
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.terminal import printable
from etcdpy.http.grpc.endpoints import Endpoint

#: A hint is not worth a long wait.
_TIMEOUT_S: Final = 0.5
_FOUND: Final = 200


def hint_if_in_v2(invocation: Invocation, key: str, purpose: str = "to read it") -> None:
    """Print a hint if the first endpoint has this key or directory in its v2 store."""
    path = key.strip("/")
    if _is_in_v2(invocation, path):
        what = f"{printable(f'/{path}')} exists" if path else "/ has keys"
        text = f"{what} only in the v2 store: set ETCDCTL_API=2 {purpose}"
        print(f"etcdctl: {text}", file=sys.stderr)


def hint_at_v2_export(invocation: Invocation) -> None:
    """After an empty export, print a hint if the v2 store has any keys."""
    # The status also covers v2 authentication and hidden keys, but etcd does not report one.
    if has_v2_keys(invocation.client) or _is_in_v2(invocation, ""):
        text = "no v3 key was found, but the v2 store has keys: set ETCDCTL_API=2 to export those"
        print(f"etcdctl: {text}", file=sys.stderr)


def _is_in_v2(invocation: Invocation, path: str) -> bool:
    try:
        endpoint = Endpoint.parse(
            invocation.endpoints[0].strip(), has_tls=invocation.security.has_tls
        )
        server = Server.of(endpoint, invocation.security.tls)
        request = HttpRequest("GET", f"/v2/keys/{escape(path, '/')}")
        limits = Limits(deadline_s=time.monotonic() + _TIMEOUT_S)
        response = send_request(server, request, limits)
    except (HttpError, OSError, ValueError):
        return False  # the hint is optional
    # The v2 root always exists, so it counts only if it has entries.
    return response.status == _FOUND and (bool(path) or b'"nodes"' in response.body)

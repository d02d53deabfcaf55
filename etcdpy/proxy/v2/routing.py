"""What a proxy answers by itself: the order of the checks before any member is asked.

Metrics are its own, a read-only one refuses all but GET, and then come the checks that a member
makes before it looks at any key, with its answers.
Source: spec/v2/cluster.md section 9; the real proxy.
"""

import json
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from etcdpy.http import target, wire
from etcdpy.http.cors_and_hosts import AccessPolicy
from etcdpy.http.request_head import Head
from etcdpy.http.wire import Response
from etcdpy.ops.handlers import show_metrics
from etcdpy.v2.routes import redirect, respond_to_asterisk

METRICS = b"/metrics"
CONFIG = b"/v2/config/local/proxy"
_KEYS = b"/v2/keys/"
_NOT_IMPLEMENTED = Response(501, is_bare=True)
_OPTIONS = Response(200)


@dataclass(frozen=True, slots=True)
class Routing:
    """The proxy's own answers."""

    access: AccessPolicy
    is_readonly: bool
    render_metrics: Callable[[], bytes]
    endpoints: Callable[[], Iterable[str]]  # the URLs of the members that are asked now

    def answer(self, head: Head) -> Response | None:
        """Return the answer to a request, None where a member has to give it.

        Raises: TargetError when the target cannot stand in a request line.
        """
        path, raw_query = target.split(head.target, head.method)
        if head.target == b"*":
            return respond_to_asterisk(head.method)._replace(is_bare=True)
        if not path.startswith(b"/"):
            return wire.NOT_FOUND._replace(is_bare=True)
        if path == METRICS:
            accepted = head.fields.headers.get("Accept-Encoding", "")
            return show_metrics(self.render_metrics(), accepted)._replace(is_bare=True)
        if self.is_readonly and head.method != "GET":
            return _NOT_IMPLEMENTED._replace(is_length_hidden=head.method == "HEAD")
        return self._answer_path(head, path, raw_query)

    def _answer_path(self, head: Head, path: bytes, raw_query: bytes) -> Response | None:
        if head.method == "OPTIONS":
            return _OPTIONS
        cleaned = target.clean(path)
        if cleaned != path and head.method != "CONNECT":
            return redirect(head.method, cleaned, raw_query)
        return self._answer_config(head) if path == CONFIG else None

    def _answer_config(self, head: Head) -> Response:
        if head.method != "GET":
            return wire.method_not_allowed(b"GET")
        shown = json.dumps({"endpoints": list(self.endpoints())}, separators=(",", ":"))
        return Response(200, wire.TEXT_TYPE, shown.encode() + b"\n")


def is_watch(head: Head) -> bool:
    """Tell whether a request may wait for an event: it ends when its client sends nothing more."""
    path, _, query = head.target.partition(b"?")
    return head.method == "GET" and path.startswith(_KEYS) and b"wait=true" in query

"""How a member that cannot serve rejects an API request, so that no client is misled."""

from etcdpy.base.condition import header_of
from etcdpy.http.exchange import Exchange
from etcdpy.http.known_clients import is_command_line, may_be_proxy
from etcdpy.http.messages import wire

# Scripts take any output of these for a value, or for a sign that the member is ready. Elsewhere,
# an empty body would pass through jq as an empty result.
_PLAIN_READS = (b"v2/raw", b"v2/machines", b"version")
# Programs wait for a member by repeating this request after a connection error, and no other.
_PROBE = b"/version"
_CUT_FRAMING = b"Content-Length: 1\r\nConnection: close\r\n\r\n"


def send_away(exchange: Exchange, reason: str) -> None:
    """Reject a request so that the client tries another member, or this one again.

    Most clients get a 503 that announces one byte, and then the connection is closed. That is an
    error status for those that retry after one, and a broken response for the others.
    """
    head = exchange.head
    is_silent = head.method == "GET" and head.target.lstrip(b"/").startswith(_PLAIN_READS)
    body = "" if is_silent else f"the member is not ready: {reason}\n"
    response = wire.text(503, body.encode(), header_of(reason))
    if is_command_line(head):
        exchange.respond(response._replace(is_closing=True))
    elif exchange.framing.is_http10 or may_be_proxy(head) or head.target == _PROBE:
        exchange.abort()  # HTTP/2 has the framing of HTTP/1.0
    else:
        exchange.audit(503, b"")
        lines = exchange.cors + response.headers + exchange.date + _CUT_FRAMING
        exchange.write(wire.status_line(503) + lines)
        exchange.finish(is_keep_alive=False)

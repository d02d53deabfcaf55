"""How a member that cannot serve rejects an API request, so that no client is misled."""

from etcdpy.base.condition import header_of
from etcdpy.http.exchange import Exchange
from etcdpy.http.known_clients import is_command_line
from etcdpy.http.messages import wire

# The rejection of these reads has no body, because scripts take any output for a value or for a
# sign that the member is ready. Other rejections need one: jq turns no input into an empty result.
_PLAIN_READS = (b"v2/raw", b"v2/machines", b"version")


def send_away(exchange: Exchange, reason: str) -> None:
    """Reject a request so that the client tries another member, or this one again.

    Only curl and wget get a response. After even a part of one, requests raises no
    `ConnectionError`, and HAProxy's `retry-on empty-response` does not try the next member.
    """
    head = exchange.head
    if not is_command_line(head):
        exchange.abort()
        return
    is_silent = head.method == "GET" and head.target.lstrip(b"/").startswith(_PLAIN_READS)
    body = "" if is_silent else f"the member is not ready: {reason}\n"
    response = wire.text(503, body.encode(), header_of(reason))
    exchange.respond(response._replace(is_closing=True))

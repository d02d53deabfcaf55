"""The route `/ui/api/report`, which serves the same report as `etcdctl top`."""

import json
from typing import Final

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.exchange import Exchange
from etcdpy.http.grpc.methods import RpcError
from etcdpy.http.messages import wire
from etcdpy.http.messages.wire import Response
from etcdpy.server.monitoring.report.access import Credentials
from etcdpy.server.monitoring.report.query import Query
from etcdpy.server.monitoring.report.reporter import Reporter

#: The report covers both APIs, and the Authorization header holds the v3 token.
V2_AUTHORIZATION_HEADER: Final = "X-Etcdpy-V2-Authorization"

_STATUSES: Final[dict[int, int]] = {
    Code.INVALID_ARGUMENT: 400,
    Code.UNAUTHENTICATED: 401,
    Code.RESOURCE_EXHAUSTED: 429,
}


async def serve_report(reporter: Reporter, exchange: Exchange) -> None:
    """Respond with the report, filtered for the client's credentials."""
    try:
        query = Query.parse(exchange.query)
    except ValueError as error:
        exchange.respond(_failure(400, Code.INVALID_ARGUMENT, str(error)))
        return
    caller = exchange.caller
    v2_header = exchange.header(V2_AUTHORIZATION_HEADER).encode("utf-8", "surrogateescape")
    v2_caller = caller._replace(authorization=v2_header)
    credentials = Credentials(v3=caller, v2=v2_caller, origin=exchange.connection.origin)
    try:
        response = Response(200, wire.JSON_TYPE, await reporter.render(credentials, query))
    except RpcError as error:
        response = _failure(_STATUSES.get(error.code, 503), error.code, error.text)
    exchange.respond(response)


def _failure(status: int, code: int, text: str) -> Response:
    """Return an error with the same fields as the JSON gateway's."""
    body = json.dumps({"error": text, "code": code, "message": text})
    headers = (wire.JSON_TYPE + wire.RETRY_AFTER) if status == 429 else wire.JSON_TYPE
    return Response(status, headers, body.encode())

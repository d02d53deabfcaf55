"""The route `/ui/api/report`, which serves the same report as `etcdctl top`."""

import json
from typing import Final

from etcdpy.base.grpc_codes import Code
from etcdpy.http import wire
from etcdpy.http.exchange import Exchange
from etcdpy.http.grpc.methods import RpcError
from etcdpy.http.wire import Response
from etcdpy.ops.activity.access import Credentials
from etcdpy.ops.activity.query import Query
from etcdpy.ops.activity.reporter import Reporter

#: The report covers both APIs, and the Authorization header holds the v3 token.
V2_AUTHORIZATION_HEADER: Final = "X-Etcdpy-V2-Authorization"


async def serve_report(reporter: Reporter, exchange: Exchange) -> None:
    """Respond with the report, filtered for the client's credentials."""
    try:
        query = Query.parse(exchange.query)
    except ValueError as error:
        exchange.respond(_failure(400, Code.INVALID_ARGUMENT, str(error)))
        return
    caller = exchange.caller
    v2_header = exchange.header(V2_AUTHORIZATION_HEADER).encode("utf-8", "surrogateescape")
    credentials = Credentials(v3=caller, v2=caller._replace(authorization=v2_header))
    try:
        response = Response(200, wire.JSON_TYPE, await reporter.render(credentials, query))
    except RpcError as error:
        status = 401 if error.code == Code.UNAUTHENTICATED else 503
        response = _failure(status, error.code, error.text)
    exchange.respond(response)


def _failure(status: int, code: int, text: str) -> Response:
    """Return an error with the same fields as the JSON gateway's."""
    body = json.dumps({"error": text, "code": code, "message": text})
    return Response(status, wire.JSON_TYPE, body.encode())

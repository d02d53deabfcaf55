"""The route `/ui/api/report`, which serves the same report as `etcdctl top`."""

from typing import Final

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.exchange import Exchange
from etcdpy.http.grpc.methods import RpcError
from etcdpy.http.messages import wire
from etcdpy.http.messages.wire import Response
from etcdpy.server.access.viewer import Credentials
from etcdpy.server.console.failures import failure_of
from etcdpy.server.monitoring.report.query import Query
from etcdpy.server.monitoring.report.reporter import Reporter

#: The report covers both APIs, and the Authorization header holds the v3 token.
V2_AUTHORIZATION_HEADER: Final = "X-Etcdpy-V2-Authorization"


async def serve_report(reporter: Reporter, exchange: Exchange) -> None:
    """Respond with the report, filtered for the client's credentials."""
    try:
        query = Query.parse(exchange.query)
    except ValueError as error:
        exchange.respond(failure_of(RpcError(Code.INVALID_ARGUMENT, str(error))))
        return
    caller = exchange.caller
    v2_header = exchange.header(V2_AUTHORIZATION_HEADER).encode("utf-8", "surrogateescape")
    v2_caller = caller._replace(authorization=v2_header)
    credentials = Credentials(v3=caller, v2=v2_caller, origin=exchange.connection.origin)
    try:
        response = Response(200, wire.JSON_TYPE, await reporter.render(credentials, query))
    except RpcError as error:
        response = failure_of(error)
    exchange.respond(response)

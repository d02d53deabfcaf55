"""The gRPC method at `ACTIVITY_PATH`, through which `etcdctl top` gets the report."""

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import RpcError
from etcdpy.pb.messages.api_status import ActivityRequest, ActivityResponse
from etcdpy.pb.snapshot_v2 import V2_AUTHORIZATION
from etcdpy.server.access.checks import v3_caller
from etcdpy.server.access.viewer import Credentials
from etcdpy.server.monitoring.report.query import Query
from etcdpy.server.monitoring.report.reporter import Reporter
from etcdpy.server.v3.async_methods import AsyncMethod


class Activity(AsyncMethod):
    """Responds with the report. The credentials for v2 are in the metadata `V2_AUTHORIZATION`."""

    def __init__(self, reporter: Reporter) -> None:
        self._reporter = reporter

    async def run(self, call: Call, message: bytes) -> None:
        """Handle a call. Raises: MalformedError, RpcError."""
        request = ActivityRequest.read(message)
        try:
            query = Query.of(
                request.history, request.limit, request.sort, request.since_ms, request.until_ms
            )
        except ValueError as error:
            raise RpcError(Code.INVALID_ARGUMENT, f"etcdserver: {error}") from None
        v3 = v3_caller(call)
        v2 = v3._replace(authorization=dict(call.head.metadata).get(V2_AUTHORIZATION, b""))
        credentials = Credentials(v3, v2, call.sender.origin)
        call.reply(
            ActivityResponse(report=await self._reporter.render(credentials, query)).encode()
        )

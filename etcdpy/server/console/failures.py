"""The errors of the console's own routes, which have the same fields as the JSON gateway's."""

import json
from typing import Final

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.methods import RpcError
from etcdpy.http.messages import wire
from etcdpy.http.messages.wire import Response

_STATUSES: Final[dict[int, int]] = {
    Code.INVALID_ARGUMENT: 400,
    Code.UNAUTHENTICATED: 401,
    Code.RESOURCE_EXHAUSTED: 429,
}


def failure_of(error: RpcError) -> Response:
    """Return the response for an error."""
    status = _STATUSES.get(error.code, 503)
    body = json.dumps({"error": error.text, "code": error.code, "message": error.text})
    headers = (wire.JSON_TYPE + wire.RETRY_AFTER) if status == 429 else wire.JSON_TYPE
    return Response(status, headers, body.encode())

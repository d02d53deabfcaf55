"""gRPC status codes have the same names as in Go."""

import pytest

from etcdpy.base.go.grpc_codes import describe_status


@pytest.mark.parametrize(
    ("code", "name"), [(0, "OK"), (1, "Canceled"), (9, "FailedPrecondition"), (17, "Code(17)")]
)
def test_a_status_is_formatted_as_by_grpc_go(code: int, name: str) -> None:
    assert describe_status(code, "why") == f"rpc error: code = {name} desc = why"

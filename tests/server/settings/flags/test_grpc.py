"""A gRPC keepalive duration of zero means what it means in grpc-go."""

import pytest

from etcdpy.server.settings.config import Config


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("7s", (7.0, 7.0, 7.0)),
        ("100ms", (0.1, 1.0, 0.1)),
        ("0s", (300.0, 7200.0, 20.0)),
        ("-5s", (300.0, 7200.0, 20.0)),
    ],
)
def test_a_zero_duration_selects_the_grpc_go_default(
    given: str, expected: tuple[float, ...]
) -> None:
    config = Config(
        grpc_keepalive_min_time=given,
        grpc_keepalive_interval=given,
        grpc_keepalive_timeout=given,
    )
    assert (config.ping_min_s, config.client_idle_timeout_s, config.ping_timeout_s) == expected

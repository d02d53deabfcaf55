"""The URLs at which a member is dialled."""

import pytest

from etcdpy.cluster.peers.dialer import order_urls

A, B, C = (f"http://127.0.0.1:{port}" for port in (1, 2, 3))
SECURE_A, SECURE_B = (url.replace("http", "https") for url in (A, B))


@pytest.mark.parametrize(
    ("registered", "advertised", "occupants", "expected"),
    [
        pytest.param([C], [B, C], {A: 7}, [C, B, A], id="registered, advertised, found"),
        pytest.param([A], [B], {A: 8, C: 8}, [B], id="never where another member is"),
        pytest.param([A], [], {A: 8}, [], id="nowhere"),
        pytest.param([SECURE_A], [B], {C: 7, SECURE_B: 7}, [SECURE_A, SECURE_B], id="TLS stays on"),
        pytest.param([A], [SECURE_B], {}, [A, SECURE_B], id="TLS may be switched on"),
    ],
)
def test_the_order_of_urls(registered, advertised, occupants, expected):
    assert order_urls(7, registered, advertised, occupants) == expected

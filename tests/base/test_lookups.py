"""Which hosts are looked up, and what they resolve to."""

import socket

import pytest

from etcdpy.base.lookups import address_of, start_lookup
from tests.harness.deadlines import DEADLINE_S


@pytest.mark.parametrize(
    "host", ["localhost\0.invalid", "127.0.0.1\0", "*", "0177.0.0.1", "0x7f.1", "a..b", "\udcff"]
)
def test_a_host_that_the_c_library_would_misread_is_not_looked_up(host: str) -> None:
    lookup = start_lookup(host)
    assert lookup.is_done
    with pytest.raises(socket.gaierror, match="no such host"):
        lookup.result()


@pytest.mark.parametrize("host", ["", "127.1", "127.0.0.1"])
def test_an_empty_or_abbreviated_host_is_accepted(host: str) -> None:
    assert start_lookup(host).wait(DEADLINE_S) == ["127.0.0.1"]


def test_a_zone_is_an_interface_or_its_number() -> None:
    number, name = socket.if_nameindex()[0]
    for zone in (name, number):
        (ip,) = start_lookup(f"::1%{zone}").result()
        assert address_of(ip, 1).target == ("::1", 1, 0, number)

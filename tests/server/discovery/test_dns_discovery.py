"""Bootstrap from DNS SRV records: finding the local member's record, and the errors.

tests/conformance/test_discovery_live.py compares the errors with etcd's.
Source: spec/v2/cluster.md section 4.2.
"""

import asyncio
import logging
from collections.abc import Mapping, Sequence

import pytest

from etcdpy.base import srv
from etcdpy.base.errors import ConfigError
from etcdpy.base.srv import NameLookupError, Record
from etcdpy.server.discovery.dns_discovery import discover_initial_members
from tests.harness.resolver import fake_resolver

HOSTS = {"m.ex.test": "127.0.0.1", "o.ex.test": "127.0.0.2", "p.ex.test": "127.0.0.3"}
OWN_URL = "http://m.ex.test:2380"
TLS = "etcd-server-ssl"
PLAIN = "etcd-server"


@pytest.fixture
def records(monkeypatch: pytest.MonkeyPatch) -> dict[str, list[Record]]:
    """The domain's SRV records by service, which the test fills in."""
    found: dict[str, list[Record]] = {}

    async def lookup_srv(service: str, domain: str) -> Sequence[Record]:
        if service not in found:
            raise NameLookupError(f"lookup _{service}._tcp.{domain} on s:53: no such host")
        return found[service]

    monkeypatch.setattr(srv, "lookup_srv", lookup_srv)
    fake_resolver(monkeypatch, HOSTS)
    return found


def find(*urls: str, name: str = "", is_member: bool = True) -> Mapping[str, tuple[str, ...]]:
    own = urls or (OWN_URL,)
    return asyncio.run(discover_initial_members("ex.test", name, "m", own, is_member=is_member))


def error_of(*urls: str) -> str:
    with pytest.raises(ConfigError) as rejected:
        find(*urls)
    return str(rejected.value).removeprefix("error setting up initial cluster: ")


def test_the_record_of_the_local_member_gets_its_name(
    records: dict[str, list[Record]], caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    records[PLAIN] = [Record("o.ex.test.", 2380), Record("m.ex.test.", 2380)]
    assert find() == {"0": ("http://o.ex.test:2380",), "m": ("http://m.ex.test:2380",)}
    assert caplog.messages == [
        "got bootstrap from DNS for etcd-server at 0=http://o.ex.test:2380",
        "got bootstrap from DNS for etcd-server at m=http://m.ex.test:2380",
    ]


def test_the_local_record_is_matched_by_address_and_port(records: dict[str, list[Record]]) -> None:
    records[PLAIN] = [Record("m.ex.test.", 2380), Record("m.ex.test.", 2381)]
    assert find("http://127.0.0.1:2381")["m"] == ("http://m.ex.test:2381",)


def test_tls_and_plain_records_are_both_used_and_numbered_consecutively(
    records: dict[str, list[Record]],
) -> None:
    records[TLS] = [Record("o.ex.test.", 1)]
    records[PLAIN] = [Record("p.ex.test.", 2), Record("m.ex.test.", 2380)]
    assert find() == {
        "0": ("https://o.ex.test:1",),
        "1": ("http://p.ex.test:2",),
        "m": (OWN_URL,),
    }


def test_a_service_may_have_a_name(records: dict[str, list[Record]]) -> None:
    records[f"{PLAIN}-x"] = [Record("m.ex.test.", 2380)]
    assert [*find(name="x")] == ["m"]


def test_a_target_without_an_address_is_left_out(records: dict[str, list[Record]]) -> None:
    records[PLAIN] = [Record("gone.ex.test.", 1), Record("m.ex.test.", 2380)]
    assert [*find()] == ["m"]


def test_only_a_member_needs_its_own_record(records: dict[str, list[Record]]) -> None:
    records[PLAIN] = [Record("o.ex.test.", 1)]
    assert [*find(is_member=False)] == ["0"]
    assert error_of() == 'cannot find local etcd member "m" in SRV records'


def test_the_error_comes_from_the_service_that_has_records(
    records: dict[str, list[Record]],
) -> None:
    """The absence of https records is not worth reporting if there are http records."""
    absent = "lookup _etcd-server-ssl._tcp.ex.test on s:53: no such host"
    assert error_of() == f"error querying DNS SRV records for _etcd-server-ssl {absent}"
    records[PLAIN] = [Record("m.ex.test.", 2380)]
    assert error_of("https://m.ex.test:2380") == (
        "error querying DNS SRV records for _etcd-server bootstrap at http://m.ex.test:2380 from"
        " DNS for etcd-server has scheme mismatch with expected peer https://m.ex.test:2380"
    )

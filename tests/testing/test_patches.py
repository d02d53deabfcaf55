"""The fixtures and embedded members in a process that is mocked or monkey-patched."""

import shutil
from pathlib import Path
from unittest import mock

import pytest
from aioresponses import aioresponses

import etcdpy
from etcdpy.testing import Etcd
from tests.harness.green_threads import GREEN
from tests.server.embedded.helpers import run_python
from tests.testing.runs import run_pytest

SERVES = """
import signal; signal.alarm(60)
import etcdpy, etcdpy.testing

try:
    etcdpy.Server().start()
except etcdpy.ServerError as error:
    print(error)
with etcdpy.testing.Etcd(tls=True) as etcd:
    etcd.client.put("a", "1")
    etcd.restart()
    print(etcd.client.get("a").value)
"""


def test_a_restart_keeps_the_data_the_port_and_the_watches(etcd: Etcd) -> None:
    url = etcd.client_url
    lease = etcd.client.lease(60)
    etcd.client.put("a", "1", lease=lease)
    with etcd.client.watch("b") as watch:
        etcd.restart()
        assert (etcd.client_url, etcd.client.get("a").value) == (url, b"1")
        assert etcd.client.put("b", "2").revision == watch.poll(30).revision
    lease.refresh()


def test_a_mock_of_sleep_does_not_reach_the_members(etcd_cluster):
    etcd_cluster.client.lease(60)
    with mock.patch("asyncio.sleep", side_effect=AssertionError) as sleep:
        etcd_cluster.restart(etcd_cluster.followers[0])
        etcd_cluster.advance(61)
        assert not etcd_cluster.client.list_leases()
    sleep.assert_not_called()


def test_a_mock_of_aiohttp_is_named_in_the_error(etcd_cluster):
    member = etcd_cluster.followers[0]
    with aioresponses(), pytest.raises(etcdpy.ServerError, match=r"aiohttp.*process=True"):
        etcd_cluster.restart(member)
    etcd_cluster.restart(member)


@pytest.mark.soak
@pytest.mark.parametrize("library", GREEN)
def test_with_green_threads_server_raises_and_etcd_uses_a_child_process(library: str) -> None:
    result = run_python(GREEN[library] + SERVES)
    assert result.returncode == 0, result.stderr
    error, value = result.stdout.splitlines()
    assert library in error
    assert "process=True" in error
    assert value == "b'1'"


@pytest.mark.soak
def test_the_fixtures_work_in_tests_that_patch(tmp_path: Path) -> None:
    shutil.copy(Path(__file__).with_name("patching_suite.py"), tmp_path / "test_suite.py")
    plugins = ("-p", "pyfakefs.pytest_plugin", "-p", "pytest_timeout", "--timeout=60")
    assert " passed" in run_pytest(tmp_path, *plugins)


FROZEN_TIME = """
import datetime, sys
import etcdpy, freezegun

with freezegun.freeze_time("2001-01-01"):
    {}
import pydantic

class Event(pydantic.BaseModel):
    at: datetime.datetime
    day: datetime.date

print(Event(at="2020-01-01T00:00:00", day="2020-01-01").at.year)
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    "frozen",
    [
        "assert 'pydantic' not in sys.modules",
        "assert 'Client' in dir(etcdpy)",
        "with etcdpy.Server(): assert datetime.datetime.now().year == 2001",
        "from etcdpy.testing import Etcd; assert datetime.date.today().year == 2001",
    ],
    ids=["no server", "dir", "Server", "testing"],
)
def test_pydantic_stays_usable_after_a_frozen_time(frozen: str) -> None:
    result = run_python(FROZEN_TIME.format(frozen))
    assert result.stdout == "2020\n", result.stderr

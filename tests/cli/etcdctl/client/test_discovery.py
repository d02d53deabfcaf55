"""The SRV lookup of `--discovery-srv`, against a DNS server on loopback.

A failed lookup neither selects the default endpoint nor hides a flag of `lock`'s command.
"""

import subprocess
import sys

import pytest

from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, started
from tests.harness.deadlines import DEADLINE_S
from tests.harness.dns import NameServer
from tests.harness.process import ROOT, Kind

pytestmark = LEAVES_SOCKETS


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    for ctl in started(Kind.ETCDPY, tmp_path_factory):
        yield ctl.member


@pytest.fixture(scope="module")
def names(member, tmp_path_factory):
    with NameServer(tmp_path_factory.mktemp("dns")) as names:
        names.add("_etcd-client._tcp.ex.test", "SRV", f"0 0 {member.client_port} localhost.")
        with names.resolv_conf.open("a") as file:
            file.write("domain .\n")  # otherwise the domain of the machine's name is searched
        yield names


def etcdctl(names, line, **variables):
    return subprocess.run(
        names.private(sys.executable, "-m", "etcdpy.cli.etcdctl", *line.split()),
        env={"PATH": "/usr/bin:/bin", "PYTHONPATH": str(ROOT), **variables},
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("api", "line", "reason"),
    [
        ("3", "-d no.test get k", "lookup _etcd-client._tcp.no.test on"),
        ("3", "-d ex.test --insecure-discovery=false get k", "needs --insecure-discovery"),
        ("2", "-D no.test ls", "lookup _etcd-client._tcp.no.test on"),
    ],
)
def test_only_given_endpoints_are_a_fallback(api, line, reason, names, member):
    result = etcdctl(names, line, ETCDCTL_API=api)
    assert (result.returncode, result.stdout) == (2, "")
    assert "--discovery-srv found no endpoints" in result.stderr
    assert reason in result.stderr
    result = etcdctl(names, line, ETCDCTL_API=api, ETCDCTL_ENDPOINTS=member.client_url)
    assert result.returncode == 0, result.stderr


@pytest.mark.parametrize(
    ("api", "line"), [("3", "-d ex get k"), ("2", "-D ex --insecure-discovery ls")]
)
def test_a_short_domain_is_completed_from_the_search_list(api, line, member, tmp_path):
    with NameServer(tmp_path) as names:
        names.add("_etcd-client._tcp.ex.corp.test", "SRV", f"0 0 {member.client_port} localhost.")
        with names.resolv_conf.open("a") as file:
            file.write("search other.test corp.test\n")
        result = etcdctl(names, line, ETCDCTL_API=api)
    assert (result.returncode, result.stderr) == (0, "")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("api", "line"), [("3", "-d ex.test get k"), ("2", "-D ex.test --insecure-discovery ls")]
)
def test_a_wildcard_in_a_search_domain_does_not_end_the_search(api, line, member, tmp_path):
    with NameServer(tmp_path) as names:
        names.add("_etcd-client._tcp.ex.test", "SRV", f"0 0 {member.client_port} localhost.")
        names.add("_etcd-client._tcp.ex.test.wild.test", "A", "127.0.0.1")  # as a wildcard does
        with names.resolv_conf.open("a") as file:
            file.write("search wild.test\noptions ndots:5\n")
        result = etcdctl(names, line, ETCDCTL_API=api)
    assert (result.returncode, result.stderr) == (0, "")


@pytest.mark.slow
@pytest.mark.parametrize(
    "flags", ["-d orders", "-dorders --discovery-srv=ex.test", "-h db1", "-w orders", "-x"]
)
def test_lock_rejects_the_flags_of_its_command(flags, names, member):
    result = etcdctl(
        names, f"lock nightly echo dumped {flags}", ETCDCTL_ENDPOINTS=member.client_url
    )
    assert result.returncode != 0
    assert "dumped" not in result.stdout
    assert "put -- before the command" in result.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "output"),
    [
        ("lock nightly -- echo -d orders -h", "-d orders -h"),
        ("lock nightly -d no.test echo ran", "ran"),
        ("lock nightly echo ran -- -d orders", "ran -d orders"),
    ],
)
def test_lock_accepts_its_own_flags_anywhere(line, output, names, member):
    result = etcdctl(names, line, ETCDCTL_ENDPOINTS=member.client_url)
    assert (result.returncode, result.stdout, result.stderr) == (0, f"{output}\n", "")

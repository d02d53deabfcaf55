"""The commands that concern the cluster, and not its keys, also work with ETCDCTL_API=2."""

import json
import os
import subprocess

import pytest

from etcdpy.cli.etcdctl import etcdctl
from etcdpy.cli.etcdctl.parsing import command_table
from etcdpy.cli.etcdctl.v2 import command_table as v2_table
from etcdpy.cli.etcdctl.v2.etcdctl import main
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS
from tests.cli.etcdctl.in_process import run
from tests.cli.etcdctl.running import OURS
from tests.harness.auth_requests import FAST_HASHES
from tests.harness.deadlines import DEADLINE_S
from tests.harness.patient_etcdctl import PATIENT_VARIABLES
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member
from tests.harness.secure import Files, SecureMember

pytestmark = LEAVES_SOCKETS

NAMES = ("cluster", "top", "snapshot", "endpoint", "alarm", "move-leader", "defrag")
COMMANDS = [
    command
    for command in command_table.COMMANDS
    if command.handler and command.name.split()[0] in NAMES
]


def v2(line, **variables):
    environment = {f"ETCDCTL_{name}": str(value) for name, value in variables.items()}
    code, out, err = run(line.split(), environment | {"ETCDCTL_API": "2"}, b"", "/", main)
    return code, out.decode(), err.decode()


@pytest.fixture
def calls(monkeypatch):
    """Collect the invocations of the v3 handlers, which do not run."""
    found = []
    monkeypatch.setattr(etcdctl, "load_handler", lambda _: found.append)
    return found


@pytest.mark.parametrize("command", COMMANDS, ids=lambda command: command.name)
def test_each_command_reaches_its_handler(command, calls):
    _, required_count = command.read_usage()
    assert v2(command.name + " x" * required_count) == (0, "", "")
    assert [call.command for call in calls] == [command]


@pytest.mark.parametrize("command", COMMANDS, ids=lambda command: command.name)
def test_each_command_has_its_help(command):
    for line in (f"{command.name} --help", f"help {command.name}", f"--help {command.name}"):
        assert command.summary in v2(line)[1]


def test_the_help_lists_them_and_none_hides_a_v2_command():
    assert ", ".join(sorted(NAMES)) in v2("--help")[1]
    assert {command.name for command in v2_table.COMMANDS}.isdisjoint(NAMES)


@pytest.mark.parametrize(
    ("line", "variables"),
    [
        ("--endpoints right alarm list", {"ENDPOINTS": "wrong"}),
        ("-C right --no-sync alarm list", {"ENDPOINTS": "wrong"}),
        ("-endpoint right --peers wrong alarm list", {}),
        ("alarm list --endpoints right", {"PEERS": "wrong"}),
        ("-w json --endpoints right alarm list", {"PEERS": "wrong"}),
        ("alarm list", {"PEERS": "right"}),
        ("alarm list", {"ENDPOINT": "right", "PEERS": "wrong"}),
        ("alarm list", {"ENDPOINTS": "right", "ENDPOINT": "wrong"}),
    ],
)
def test_the_endpoints_are_those_of_a_v2_command(line, variables, monkeypatch):
    monkeypatch.setattr(etcdctl, "load_handler", lambda _: lambda call: print(*call.endpoints))
    assert v2(line, **variables) == (0, "right\n", "")


@pytest.mark.parametrize("flag", v2_table.GLOBAL_FLAGS, ids=lambda flag: flag.name)
def test_each_global_flag_of_v2_is_accepted(flag, calls):
    value = "" if flag.is_boolean else "=1s"
    assert v2(f"--{flag.name}{value} alarm list")[0] == 0
    assert bool(calls) == (flag.name not in ("help", "version"))


@pytest.mark.slow
def test_the_real_command_checks_a_cluster_and_keys_may_have_these_names(tmp_path):
    with Member(Kind.ETCDPY, tmp_path) as member:
        url = member.start().client_url
        variables = {"ETCDCTL_API": "2", "ETCDCTL_ENDPOINTS": url, **PATIENT_VARIABLES}
        done = subprocess.run(
            [*OURS, "cluster", "status", "--check"],
            env=os.environ | variables,
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
            check=False,
        )
        assert done.stdout.startswith(("OK", "WARNING")), done  # the machine may earn a warning
        assert v2("set top cluster", ENDPOINTS=url) == (0, "cluster\n", "")


def test_a_check_that_cannot_run_says_so():
    assert v2(f"-C 127.0.0.1:{free_port()} --total-timeout 1ms cluster status --check")[0] >= 2
    code, out, _ = v2("--typo=1 cluster status --check")
    assert (code, out.startswith("UNKNOWN")) == (3, True)


@pytest.mark.slow
def test_a_v2_user_saves_a_snapshot_with_v2s_flags_or_variables(tmp_path):
    files = Files.make(tmp_path / "files")
    ca = files.authority.path
    flags = (*files.server.flags(""), *FAST_HASHES)
    with SecureMember(Kind.ETCDPY, tmp_path / "member", *flags, tls=files.context()) as member:
        url = member.start().client_url
        for line in ("set /a 1", "user add root:pw", "auth enable"):
            assert v2(line, PEERS=url, CA_FILE=ca)[0] == 0
        save = f"snapshot save {tmp_path}/saved.db"
        assert v2(save, PEERS=url, CA_FILE=ca)[0] != 0
        code, _, err = v2(save, PEERS=url, CA_FILE=ca, USERNAME="root:pw")
        assert (code, "unrecognized" in err) == (0, False), err
        typed = f"-C {url} --ca-file {ca} -u root:pw"
        assert v2(f"{typed} {save}", USER="other", PASSWORD="other")[0] == 0
        assert json.loads(v2(f"{typed} -o json endpoint status")[1])[0]["Endpoint"] == url

"""The Procfile starts members that form one cluster. They and `make run` serve the console."""

import asyncio
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from etcdpy.base.levels import LATEST
from etcdpy.server.bootstrap.initial_cluster import NewCluster, plan_new_cluster
from etcdpy.server.settings import sources
from etcdpy.server.settings.config import Config
from tests.harness import macos
from tests.harness.deadlines import LONG_DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import BareMember, Kind, wait_until
from tests.style.blocks import Machine, Process, get_block
from tests.style.files import ROOT


def command_lines() -> list[list[str]]:
    """Return the command line of each process in the Procfile."""
    found = []
    for line in (ROOT / "Procfile").read_text().splitlines():
        if line.startswith("#"):
            continue
        _, _, command = line.partition(": ")
        program, *arguments = shlex.split(command)
        assert program == "etcdpy"
        found.append(arguments)
    return found


def configs() -> list[Config]:
    """Return the settings of each process."""
    lines = map(sources.read_command_line, command_lines())
    return [Config(**sources.values_of_command_line(line)) for line in lines]


def plan(config: Config) -> NewCluster:
    return asyncio.run(
        plan_new_cluster(
            config.name,
            config.initial_cluster_urls(),
            config.initial_advertise_peer_urls,
            config.initial_cluster_token,
        )
    )


def test_the_members_form_one_cluster() -> None:
    plans = [plan(config) for config in configs()]
    assert len({plan.cluster_id for plan in plans}) == 1
    assert sorted(plan.local_id for plan in plans) == [f.id for f in plans[0].initial_members]
    assert len(plans) == 3


def test_the_members_do_not_conflict_with_each_other() -> None:
    found = configs()
    urls = [url for config in found for url in config.listen_peer_urls + config.listen_client_urls]
    assert len(set(urls)) == len(urls)
    assert len({config.data_dir for config in found}) == len(found)


def test_the_members_advertise_the_urls_that_they_listen_on() -> None:
    for config in configs():
        assert config.listen_peer_urls == config.initial_advertise_peer_urls
        assert config.listen_client_urls == config.advertise_client_urls


def test_the_members_serve_the_console_and_no_page_of_another_origin() -> None:
    assert all(config.enable_console for config in configs())
    assert not any(config.cors or config.console_keep_cors for config in configs())


@pytest.mark.skipif(shutil.which("make") is None, reason="make is not on PATH")
@pytest.mark.parametrize(
    ("variable", "expected"),
    [
        ("ARGS=", "--enable-console"),
        ("ARGS=--name a", "--enable-console --name a"),
        ("ARGS=--name a --enable-console", "--name a --enable-console"),
        ("ARGS=--config-file=a.yml", "--config-file=a.yml"),
        ("ARGS=play", "play"),
        ("ETCD_CONFIG_FILE=a.yml", ""),
        ("ETCD_ENABLE_CONSOLE=false", ""),
    ],
)
def test_make_run_adds_the_console_unless_the_user_decides(variable: str, expected: str) -> None:
    command = ["make", "--dry-run", "--no-print-directory", "run", variable]
    alone = {"PATH": os.environ["PATH"]}  # `make test ARGS=...` exports its own variables
    output = subprocess.check_output(command, cwd=ROOT, env=alone, text=True)
    assert output.rpartition("bin/etcdpy")[2].split() == expected.split()


@pytest.fixture
def checkout(tmp_path: Path) -> Iterator[Machine]:
    """A directory for `make cluster`, with free ports and the programs of this environment."""
    if shutil.which("make") is None:
        pytest.skip("make is not on PATH")
    machine = Machine(tmp_path)
    (tmp_path / "Procfile").write_text(machine.localize((ROOT / "Procfile").read_text()))
    (tmp_path / "tools").symlink_to(ROOT / "tools")
    # Without a stamp to build, make installs nothing.
    makefile = (ROOT / "Makefile").read_text().replace("cluster: $(RUN_STAMP)", "cluster:")
    (tmp_path / "Makefile").write_text(f"override BIN := {Path(sys.executable).parent}\n{makefile}")
    yield machine
    machine.close()


@pytest.mark.heavy
def test_make_cluster_stops_with_the_error_of_a_member_that_cannot_start(checkout: Machine) -> None:
    other = checkout.serve("exec etcdpy")
    output = checkout.start("! timeout 60 make cluster", has_defaults=False).finish()
    assert checkout.localize("infra1 (http://127.0.0.1:2379, etcdpy1.log) failed to") in output
    assert "address already in use" in output
    assert "ready at" not in output
    for pid in re.findall(r"process id (\d+)", output):
        assert not Path("/proc", pid).exists()
    other.kill()
    checkout.start("make cluster", has_defaults=False).wait_for("ready at")


@pytest.mark.heavy
def test_make_cluster_says_how_to_restart_a_member_that_exits(checkout: Machine) -> None:
    cluster = checkout.start("ETCD_LOG_LEVEL=error make cluster", has_defaults=False)
    urls = "http://127.0.0.1:2379 http://127.0.0.1:22379 http://127.0.0.1:32379"
    cluster.wait_for(checkout.localize(f"ready at {urls} | console: http://127.0.0.1:2379/ui/"))
    pids = re.findall(r"process id (\d+)", cluster.output())
    os.kill(int(pids[2]), signal.SIGKILL)
    cluster.wait_for(checkout.localize("infra3 (http://127.0.0.1:32379, etcdpy3.log) has exited"))
    (restart,) = re.findall(r"in another shell: (.*)", cluster.output())
    again = checkout.start(restart, has_defaults=False)
    again.wait_for(checkout.localize("ready at http://127.0.0.1:32379 |"))
    assert all(Path("/proc", pid).exists() for pid in pids[:2])


def find_pids(cluster: Process) -> dict[str, int]:
    found = re.findall(r"^(\w+) .* has process id (\d+)", cluster.output(), re.MULTILINE)
    return {name: int(pid) for name, pid in found}


def wait_for_leader(cluster: Process, candidates: set[str]) -> str:
    """Wait until the last member that `make cluster` has called the leader is a candidate."""
    leaders: list[str] = []

    def is_named() -> bool:
        leaders[:] = re.findall(r"^(\w+) .* is the leader$", cluster.output(), re.MULTILINE)
        return bool(leaders) and leaders[-1] in candidates

    wait_until(is_named, LONG_DEADLINE_S, f"a leader among {candidates}")
    return leaders[-1]


@pytest.mark.heavy
def test_make_cluster_names_each_leader_and_says_when_there_is_none(checkout: Machine) -> None:
    # A proxy of the user's must not get the requests for the members.
    cluster = checkout.start("http_proxy=http://127.0.0.1:3128 make cluster", has_defaults=False)
    cluster.wait_for("ready at")
    pids = find_pids(cluster)
    first = wait_for_leader(cluster, set(pids))
    os.kill(pids.pop(first), signal.SIGKILL)
    second = wait_for_leader(cluster, set(pids))
    del pids[second]
    (follower,) = pids.values()
    os.kill(follower, signal.SIGKILL)

    def is_leader_lost() -> bool:
        return "no leader responds" in cluster.output().rpartition(" is the leader")[2]

    wait_until(is_leader_lost, LONG_DEADLINE_S, "the leader to step down")


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("curl") is None, reason="curl is not on PATH")
@pytest.mark.parametrize("victim", ["infra1", "infra2", "infra3"])
def test_the_readmes_commands_work_whichever_member_is_killed(
    checkout: Machine, victim: str
) -> None:
    commands = get_block("README.md", "colour").text
    cluster = checkout.start("make cluster", has_defaults=False)
    cluster.wait_for("ready at")
    pids = find_pids(cluster)
    os.kill(pids.pop(victim), signal.SIGKILL)
    cluster.wait_for("has exited")
    wait_for_leader(cluster, set(pids))  # on a busy machine, an election can outlast a request
    lines = checkout.run(commands).splitlines()[-3:]
    results = [line.partition(": ")[2] for line in lines]
    results_by_member = dict(zip(("infra1", "infra2", "infra3"), results, strict=True))
    assert results_by_member.pop(victim).startswith("curl: (7) ")
    assert set(results_by_member.values()) == {"blue"}


@pytest.mark.heavy
def test_a_member_of_make_cluster_that_loses_its_data_repairs_itself(checkout: Machine) -> None:
    # The cluster may have been created by two members, and without --auto-repair.
    command = "ETCD_AUTO_REPAIR=false ETCD_IF_EMPTY=new make cluster ARGS='infra1 infra2'"
    earlier = checkout.start(command, has_defaults=False)
    earlier.wait_for("ready at")
    checkout.run("etcdctl --command-timeout 60s put a kept")
    earlier.kill()
    cluster = checkout.start("make cluster", has_defaults=False)
    cluster.wait_for("ready at")
    log = checkout.directory / "etcdpy1.log"
    raised = re.compile(rf"raised the level of the cluster from \d+ to {LATEST}")
    wait_until(
        lambda: raised.search(log.read_text()), LONG_DEADLINE_S, "a level that allows repairs"
    )
    os.kill(int(re.findall(r"process id (\d+)", cluster.output())[1]), signal.SIGKILL)
    cluster.wait_for("has exited")
    shutil.rmtree(checkout.directory / "infra2.etcd")
    checkout.start("make cluster ARGS=infra2", has_defaults=False).wait_for("ready at")
    read = "etcdctl --command-timeout 60s --endpoints 127.0.0.1:22379 get a"
    assert checkout.run(read) == "a\nkept\n"


@pytest.mark.heavy
def test_new_members_of_make_cluster_name_the_one_that_they_wait_for(checkout: Machine) -> None:
    first = checkout.start("make cluster ARGS=infra1", has_defaults=False)
    first.wait_for("etcdpy1.log) is not ready: ")
    checkout.start("make cluster ARGS=infra3", has_defaults=False).wait_for("waits for infra2")
    checkout.start("make cluster ARGS=infra2", has_defaults=False).wait_for("ready at")
    first.wait_for("ready at")


@pytest.mark.slow
def test_make_cluster_works_on_macos(checkout: Machine) -> None:
    site = macos.environment(checkout.directory / "site")["PYTHONPATH"]
    command = f"PYTHONPATH={site}:{ROOT} make cluster"
    checkout.start(command, has_defaults=False).wait_for("ready at")


@pytest.mark.slow
def test_a_line_of_the_procfile_may_begin_with_a_variable(checkout: Machine) -> None:
    line = "a: ETCD_NAME=a etcdpy --listen-client-urls {0} --advertise-client-urls {0}"
    line = line.format("http://127.0.0.1:2379") + " --listen-peer-urls http://127.0.0.1:12380"
    (checkout.directory / "Procfile").write_text(checkout.localize(line))
    checkout.start("make cluster", has_defaults=False).wait_for("ready at")
    assert (checkout.directory / "a.etcd").exists()


@pytest.mark.slow
def test_the_members_have_the_same_keys(tmp_path: Path) -> None:
    """The test uses other ports, because those of the Procfile may be in use."""
    ports: defaultdict[str, int] = defaultdict(free_port)
    with ExitStack() as stack:
        members = []
        for number, words in enumerate(command_lines()):
            moved = [re.sub(r"(?<=:)\d+", lambda port: str(ports[port[0]]), word) for word in words]
            member = stack.enter_context(BareMember(Kind.ETCDPY, tmp_path / str(number), *moved))
            member.client_port = int(moved[3].rpartition(":")[2])
            member.launch()
            members.append(member)
        for member in members:
            member.wait_ready()
        assert members[0].request("PUT", "/v2/keys/x", {"value": "1"}).status == 201
        assert members[2].request("GET", "/v2/keys/x?quorum=true").json()["node"]["value"] == "1"

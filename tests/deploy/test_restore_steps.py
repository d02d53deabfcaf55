"""The manual's paths agree with deploy/, and its steps restore the containers' clusters.

A shell expands the steps, with `docker` and `kubectl` only recording their arguments. The test then
does what each call asks for. `test_production.py` runs the steps for systemd.
"""

import json
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.deploy.compose import Container, bring_up, services
from tests.deploy.network import Host, Network, check_cluster, keys_of
from tests.deploy.statefulset import Pod, objects, start_before_dns
from tests.deploy.systemd import variables
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import ROOT
from tests.style.blocks import get_block
from tests.style.files import prose_files

_RECORD = r"""record() { printf '%s\0' "$@"; printf '\1'; }
docker() { record "$@"; }
kubectl() {
    case "$1 $2" in
    "get configmap/etcdpy") echo $SIZE;;
    "get pvc") for number in $CLAIMS; do echo persistentvolumeclaim/data-etcdpy-$number; done;;
    *) record "$@";;
    esac
}
"""


def test_every_example_uses_the_data_directory_of_the_unit() -> None:
    data_dir = variables()["ETCD_DATA_DIR"]
    use = r"(?:data[-_]dir|DATA_DIR|verify|salvage|cp -a)\W{1,8}"
    pattern = re.compile(rf"{use}({Path(data_dir).parent}[\w/]*)")
    deployment = filter(Path.is_file, ROOT.glob("deploy/**/*"))
    paths = [*prose_files(), *ROOT.glob("etcdpy/**/*.py"), *deployment]
    found = {(path.name, one) for path in paths for one in pattern.findall(path.read_text())}
    assert {"command.py", "migrate.md"} <= {name for name, _ in found}
    assert {(name, one) for name, one in found if one != data_dir} == set()


def calls_of(
    fragment: str, directory: Path, size: int = 3, claims: str = "0 1 2"
) -> list[list[str]]:
    page = "docs/guides/kubernetes.md"
    blocks = (get_block(page, one).text for one in ("restore='", fragment))
    script = f"SIZE={size} CLAIMS='{claims}'\n" + _RECORD + "".join(blocks)
    output = subprocess.check_output(
        ["sh", "-ec", script], cwd=directory, text=True, timeout=DEADLINE_S
    )
    return [call.split("\0")[:-1] for call in output.split("\1")[:-1]]


@pytest.mark.parametrize(
    ("size", "claims", "cleared_count"),
    [(1, "0", 1), (5, "0 1 2 3 4", 5), (1, "0 2", 3), (3, "", 3)],
)
def test_a_restore_keeps_the_size_and_clears_every_volume(
    tmp_path: Path, size: int, claims: str, cleared_count: int
) -> None:
    (tmp_path / "backup.db").touch()
    calls = calls_of("kubectl patch statefulset", tmp_path, size, claims)
    scaled = [int(call[2].removeprefix("--replicas=")) for call in calls if call[0] == "scale"]
    assert scaled == [0, cleared_count, 0, size]
    cleared = [call[1] for call in calls if "mv data" in call[-1]]
    assert cleared == [f"etcdpy-{number}" for number in range(cleared_count)]


def save_and_diverge(hosts: Sequence[Host], directory: Path) -> None:
    """Save a snapshot, write a later key, and let the last member lose its data."""
    check_cluster(hosts, "saved")
    hosts[0].etcdctl("snapshot", "save", str(directory / "backup.db"))
    hosts[0].etcdctl("put", "later", "1")
    hosts[-1].stop(signal.SIGKILL)
    shutil.rmtree(hosts[-1].localize("/var/lib/etcd/data"))


def execute(host: Host, command: list[str], settings: dict[str, str], directory: Path) -> None:
    with (directory / "backup.db").open("rb") as snapshot:
        host.start(command, settings, stdin=snapshot)
    host.finish()


def stop_running(hosts: Sequence[Host]) -> None:
    for host in hosts:
        if host.process.poll() is None:
            host.stop()


def check_restored(hosts: Sequence[Host]) -> None:
    check_cluster(hosts, "restored")
    assert keys_of(hosts[-1]) == {"saved", "restored"}
    kept = sorted(os.listdir(hosts[0].localize("/var/lib/etcd")))
    assert [name.rstrip("0123456789") for name in kept] == ["data", "data."]


@pytest.mark.soak
def test_the_compose_project_is_restored(network: Network, tmp_path: Path) -> None:
    named = {name: Container(network, name) for name in services()}
    containers = list(named.values())
    bring_up(containers)
    save_and_diverge(containers, tmp_path)
    for call in calls_of("run --rm", tmp_path):
        assert call[:3] == ["compose", "-f", "deploy/compose.yaml"]
        match call[3:]:
            case ["stop"]:
                stop_running(containers)
            case ["run", "--rm", "-T", name, *command]:
                execute(named[name], command, named[name].service["environment"], tmp_path)
            case other:
                assert other == ["up", "-d"]
                bring_up(containers)
    check_restored(containers)


@pytest.mark.soak
def test_the_stateful_set_is_restored(network: Network, tmp_path: Path) -> None:
    named = {name: Pod(network, name) for name in ("etcdpy-0", "etcdpy-1", "etcdpy-2")}
    pods = list(named.values())
    is_patched = False
    labels = objects("StatefulSet")[0]["spec"]["template"]["metadata"]["labels"]
    start_before_dns(pods)
    save_and_diverge(pods, tmp_path)
    for call in calls_of("kubectl patch statefulset", tmp_path):
        match call:
            case ["scale", "statefulset/etcdpy", "--replicas=0"]:
                stop_running(pods)
            case ["scale", "statefulset/etcdpy", "--replicas=3"] if not is_patched:
                start_before_dns(pods)
            case ["wait", "pod", "-l", selector, "--for=delete", _]:
                assert dict([selector.split("=")]) == labels
            case ["patch", "statefulset/etcdpy", "-p", text]:
                (patch,) = json.loads(text)["spec"]["template"]["spec"]["containers"]
                assert patch["name"] == pods[0].container["name"]
                assert all(patch[key] is None for key in pods[0].container if "Probe" in key)
                is_patched = True
            case ["exec", *_, name, "--", "sh", "-ec", script] if is_patched:
                command = ["sh", "-ec", script]
                execute(named[name], command, named[name].variables(), tmp_path)
            case ["rollout", "undo", "statefulset/etcdpy"]:
                is_patched = False
            case _:
                assert is_patched
                assert call[:2] in (["scale", "statefulset/etcdpy"], ["rollout", "status"])
    check_restored(pods)

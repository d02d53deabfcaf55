"""The Compose file is valid, and its commands form a cluster that survives restarts."""

import json
import shutil
import signal
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.acceptance.environment import run_or_skip
from tests.deploy.compose import FILE, Container, bring_up, services
from tests.deploy.network import DEPLOY, Network, check_cluster, keys_of
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import ROOT
from tests.style.blocks import get_block


def compose_program() -> str:
    """Return docker-compose from the PATH, or install it from conda-forge once."""
    prefix = ROOT / "build" / "docker-compose"
    found = shutil.which("docker-compose") or str(prefix / "bin" / "docker-compose")
    if not Path(found).exists():
        create = ["micromamba", "create", "--yes", "--quiet", "--prefix", str(prefix)]
        run_or_skip([*create, "--override-channels", "-c", "conda-forge", "docker-compose"], ROOT)
    return found


def test_only_client_ports_are_published_and_only_on_loopback() -> None:
    published = [port for service in services().values() for port in service["ports"]]
    assert published == [f"127.0.0.1:{port}:2379" for port in (2379, 22379, 32379)]


def test_the_health_check_survives_podman_which_splits_it_at_spaces() -> None:
    for service in services().values():
        check = service["healthcheck"]["test"]
        assert " ".join(check).split() == check


def test_each_member_keeps_its_data_on_a_volume_of_its_own() -> None:
    for name, service in services().items():
        data_dir = Path(service["environment"]["ETCD_DATA_DIR"])
        assert service["volumes"] == [f"{name}:{data_dir.parent}"]


def test_the_documented_commands_create_a_token_that_only_the_containers_can_read(
    tmp_path: Path,
) -> None:
    if shutil.which("openssl") is None:
        pytest.skip("needs openssl")
    script = get_block("docs/guides/kubernetes.md", "endpoint health").text
    stubs = "umask 077; docker() { :; }; etcdctl() { :; }\n"
    subprocess.run(["sh", "-ec", stubs + script], cwd=tmp_path, check=True, timeout=DEADLINE_S)
    (secret,) = yaml.safe_load(FILE.read_text())["secrets"].values()
    token = (tmp_path / DEPLOY.name / secret["file"]).resolve()
    assert len(token.read_text().strip()) == 64
    assert [path.stat().st_mode & 0o777 for path in (token.parent, token)] == [0o700, 0o644]
    assert f"/{token.parent.name}/" in (ROOT / ".gitignore").read_text().split()


@pytest.mark.soak
def test_compose_accepts_the_file() -> None:
    command = [compose_program(), "--file", FILE, "config", "--format", "json"]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=DEADLINE_S)
    assert (done.returncode, done.stderr) == (0, "")
    parsed = json.loads(done.stdout)["services"]
    for name, service in services().items():
        assert parsed[name]["environment"] == service["environment"]
        build = parsed[name]["build"]
        assert (Path(build["context"]), build["dockerfile"]) == (ROOT, "deploy/Dockerfile")


@pytest.mark.soak
def test_the_members_form_a_cluster_and_survive_restarts_and_a_lost_volume(
    network: Network,
) -> None:
    first, second, third = containers = [Container(network, name) for name in services()]
    bring_up(containers)
    check_cluster(containers, "formed")
    for container in containers:  # a published port is forwarded to the container's address
        port = container.service["ports"][0].rpartition(":")[2]
        assert network.status_of(f"http://{container.address}:{port}/version", 60) == 200

    first.stop(signal.SIGKILL)
    bring_up([first])
    check_cluster(containers, "killed")

    first.wipe("/var/lib/etcd")
    first.move()
    bring_up([first])
    check_cluster(containers, "wiped")

    assert (second.stop(), third.stop()) == (0, 0)
    assert not first.is_healthy()
    assert first.stop() == 0
    for container in containers:  # `down` and `up` assign new addresses
        container.move()
    bring_up(containers)
    assert [keys_of(one) for one in containers] == [{"formed", "killed", "wiped"}] * 3

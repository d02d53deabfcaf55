"""A pod of the chart or the manifest never serves a client that has not logged in."""

import subprocess

import pytest

from tests.deploy.chart import needs_helm, run_helm
from tests.deploy.network import Network
from tests.deploy.statefulset import SECRET, Pod, start_before_dns
from tools.generate_manifest import MANIFEST

pytestmark = pytest.mark.slow

LOGIN = ("--user", f"root:{SECRET}")


def render_chart(rbac: dict) -> str:
    done = run_helm({"fullnameOverride": "etcdpy", "auth": {"rbac": rbac}})
    assert done.returncode == 0, done.stderr
    return done.stdout


def start_alone(network: Network, manifest: str) -> Pod:
    pod = Pod(network, "etcdpy-0")
    pod.apply(manifest)
    pod.config_maps["etcdpy"]["CLUSTER_SIZE"] = "1"
    start_before_dns([pod])
    return pod


def restart(pod: Pod, manifest: str) -> None:
    assert pod.stop() == 0
    pod.apply(manifest)
    start_before_dns([pod])


def run_as_stranger(pod: Pod, *arguments: str) -> subprocess.CompletedProcess[str]:
    without_login = ("env", "--unset=ETCDCTL_USER", "--unset=ETCDCTL_PASSWORD")
    return pod.run(*without_login, "/usr/local/bin/etcdctl", "--command-timeout=60s", *arguments)


def write_v2_key(pod: Pod, *flags: str) -> int:
    """Return the status of the response."""
    curl = ("curl", "-s", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}")
    return int(pod.run(*curl, "-XPUT", *flags, "http://127.0.0.1:2379/v2/keys/a").stdout)


def check_only_root_is_served(pod: Pod, *, serves_v2: bool) -> None:
    for arguments in (("put", "a", "b"), ("user", "add", "intruder:secret")):
        assert "user name is empty" in run_as_stranger(pod, *arguments).stderr
    assert pod.etcdctl("user", "list") == "root\n"
    assert write_v2_key(pod) == (401 if serves_v2 else 404)
    assert write_v2_key(pod, *LOGIN) == (201 if serves_v2 else 404)


@needs_helm
@pytest.mark.parametrize("serves_v2", [False, True])
def test_a_pod_of_the_chart_is_protected_without_a_job(network: Network, serves_v2: bool) -> None:
    pod = start_alone(network, render_chart({"enableV2": serves_v2}))
    check_only_root_is_served(pod, serves_v2=serves_v2)


@pytest.mark.heavy
def test_a_pod_of_the_manifest_is_protected_even_after_the_loss_of_all_volumes(
    network: Network,
) -> None:
    pod = start_alone(network, MANIFEST.read_text())
    check_only_root_is_served(pod, serves_v2=True)
    pod.wipe("/var/lib/etcd")
    start_before_dns([pod])
    check_only_root_is_served(pod, serves_v2=True)


@needs_helm
def test_the_manuals_steps_turn_authentication_off(network: Network) -> None:
    pod = start_alone(network, render_chart({}))
    restart(pod, render_chart({"create": False}))
    pod.etcdctl(*LOGIN, "auth", "disable")
    v2_etcdctl = ("env", "ETCDCTL_API=2", "etcdctl", "--timeout=60s", "--total-timeout=60s")
    done = pod.run(*v2_etcdctl, "-u", f"root:{SECRET}", "auth", "disable")
    assert done.returncode == 0, done.stderr
    assert run_as_stranger(pod, "put", "a", "b").stdout == "OK\n"
    assert write_v2_key(pod) == 201


@needs_helm
def test_a_changed_password_holds_in_v2_when_that_api_is_turned_on(network: Network) -> None:
    pod = start_alone(network, render_chart({}))
    change = "echo new | etcdctl --command-timeout=60s user passwd root --interactive=false"
    assert pod.run("sh", "-c", change).returncode == 0
    restart(pod, render_chart({"enableV2": True}))
    assert write_v2_key(pod, *LOGIN) == 401
    assert write_v2_key(pod, "--user", "root:new") == 201

"""The Kubernetes manifest's pods form a cluster, pass their probes and survive lost volumes.

`tests/acceptance/test_deploy.py` submits the manifest to an API server.
"""

import re
import shlex
import signal
import subprocess

import pytest

from etcdpy.base.levels import LATEST
from tests.deploy.network import DEPLOY, SOURCES, Network, check_cluster, keys_of
from tests.deploy.statefulset import Pod, objects, start_before_dns
from tests.harness.deadlines import scaled
from tests.harness.process import ROOT
from tests.harness.releases import PREVIOUS, unpack_release
from tests.style.blocks import get_block

VOLUME = "/var/lib/etcd"


@pytest.fixture
def pods(network: Network) -> list[Pod]:
    (stateful_set,) = objects("StatefulSet")
    name = stateful_set["metadata"]["name"]
    count = stateful_set["spec"]["replicas"]
    return [Pod(network, f"{name}-{number}") for number in range(count)]


def replace_volume(pod: Pod) -> None:
    """Delete a pod and its volume claim, and wait until the new pod is ready."""
    pod.wipe(VOLUME)
    pod.move()
    start_before_dns([pod])


def test_the_pods_run_etcd_without_a_wrapper_and_replicas_match_the_cluster_size() -> None:
    (stateful_set,), (config_map,) = objects("StatefulSet"), objects("ConfigMap")
    spec = stateful_set["spec"]["template"]["spec"]
    assert [one["command"] for one in spec["containers"]] == [["/usr/local/bin/etcd"]]
    assert "initContainers" not in spec
    assert config_map["data"]["CLUSTER_SIZE"] == str(stateful_set["spec"]["replicas"])
    assert objects("Secret") == []  # a token or a password in the manifest would be public


def test_pod_startup_and_peer_dns_do_not_wait_for_readiness() -> None:
    (stateful_set,) = objects("StatefulSet")
    services = {one["metadata"]["name"]: one["spec"] for one in objects("Service")}
    headless = services.pop(stateful_set["spec"]["serviceName"])
    assert stateful_set["spec"]["podManagementPolicy"] == "Parallel"
    assert (headless["clusterIP"], headless["publishNotReadyAddresses"]) == ("None", True)
    assert [spec.get("publishNotReadyAddresses") for spec in services.values()] == [None]


def test_every_selector_and_target_port_matches_the_pods() -> None:
    (stateful_set,), (budget,) = objects("StatefulSet"), objects("PodDisruptionBudget")
    (policy,), template = objects("NetworkPolicy"), stateful_set["spec"]["template"]
    labels = template["metadata"]["labels"]
    ports = {p["name"]: p["containerPort"] for p in template["spec"]["containers"][0]["ports"]}
    for service in objects("Service"):
        assert service["spec"]["selector"] == labels
        assert all(ports[port["targetPort"]] == port["port"] for port in service["spec"]["ports"])
    assert budget["spec"] == {"maxUnavailable": 1, "selector": {"matchLabels": labels}}
    assert policy["spec"]["podSelector"] == {"matchLabels": labels}
    allowed = {p["port"]: r.get("from") for r in policy["spec"]["ingress"] for p in r["ports"]}
    members = [{"podSelector": {"matchLabels": labels}}]
    assert allowed == {ports["client"]: None, ports["metrics"]: None, ports["peer"]: members}


@pytest.mark.soak
def test_pods_bootstrap_although_their_dns_records_appear_late(pods: list[Pod]) -> None:
    for pod in pods[:2]:
        pod.up()
    for pod in pods[:2]:
        pod.wait_for("startup")
    assert not pods[0].passes("readiness")
    pods[0].wait_for("liveness")
    pods[1].stop(signal.SIGKILL)  # even a restart before the bootstrap is harmless
    pods[1].up()
    for pod in pods[:2]:
        pod.publish()
    pods[0].wait_until(lambda: "needs 3 members, and 2 were found" in pods[0].log, "the reason")
    start_before_dns([pods[2]])
    for pod in pods:
        pod.wait_for("readiness")
    check_cluster(pods, "formed")


@pytest.mark.soak
def test_pods_restart_at_new_addresses_one_by_one_and_all_at_once(pods: list[Pod]) -> None:
    start_before_dns(pods)
    for pod in reversed(pods):
        assert pod.stop() == 0
        pod.move()
        start_before_dns([pod])
        for other in pods:
            other.wait_for("readiness")
        check_cluster(pods, pod.name)
    for pod in pods:
        pod.stop(signal.SIGKILL)
        pod.move()
    start_before_dns(pods)
    assert [keys_of(pod) for pod in pods] == [{pod.name for pod in pods}] * 3


@pytest.mark.soak
def test_each_pod_in_turn_survives_the_deletion_of_its_volume(pods: list[Pod]) -> None:
    start_before_dns(pods)
    check_cluster(pods, "formed")
    for pod in pods:
        replace_volume(pod)
        check_cluster(pods, pod.name)
    assert [keys_of(pod) for pod in pods] == [{"formed", *(pod.name for pod in pods)}] * 3


@pytest.mark.soak
def test_empty_pods_wait_while_the_pod_with_the_data_is_down(pods: list[Pod]) -> None:
    *lost, kept = pods
    start_before_dns(pods)
    check_cluster(pods, "formed")
    kept.stop()
    kept.network.publish(f"{kept.name}.{kept.domain}", kept.address)  # not in the Service
    for pod in lost:
        pod.wipe(VOLUME)
    for pod in lost:
        pod.up()
    for pod in lost:
        pod.wait_until(lambda pod=pod: "and 2 were found" in pod.log, "the reason")
        assert (pod.passes("liveness"), pod.passes("readiness")) == (True, False)
    kept.up()
    kept.publish()
    for pod in lost:
        pod.wait_until(lambda pod=pod: "run 'etcdpy recover'" in pod.log, "the remedy")
    manual = (ROOT / "docs/runbooks/recover-quorum.md").read_text()
    (arguments,) = re.findall(r"`kubectl exec -it \S+ -- etcdpy (recover \S+ --[^`]+)`", manual)
    confirmation = f"--confirm-stopped={','.join(pod.name for pod in lost)}"
    program = ("env", f"PYTHONPATH={SOURCES}", "/usr/local/bin/etcdpy")
    done = kept.run(*program, *arguments.split(), confirmation)
    assert done.returncode == 0, done.stdout + done.stderr
    for pod in pods:
        pod.wait_for("readiness")
    check_cluster(pods, "recovered")
    assert keys_of(lost[0]) == {"formed", "recovered"}


@pytest.mark.soak
def test_the_documented_commands_scale_the_cluster_up_and_down(
    network: Network, pods: list[Pod]
) -> None:
    def resize(fragment: str) -> None:
        first_line = get_block("docs/guides/kubernetes.md", fragment).text.splitlines()[0]
        command = ["/usr/local/bin/etcdctl", *shlex.split(first_line.partition("-- etcdctl")[2])]
        # The strict reconfiguration check rejects removals during a member's first seconds.
        pods[0].wait_until(lambda: pods[0].run(*command).returncode == 0, fragment)

    start_before_dns(pods)
    check_cluster(pods, "three")
    resize("cluster resize 5")
    added = [Pod(network, name) for name in ("etcdpy-3", "etcdpy-4")]
    for pod in added:
        pod.config_maps["etcdpy"]["CLUSTER_SIZE"] = "5"
    start_before_dns(added)
    check_cluster([*pods, *added], "five")
    assert keys_of(added[1]) == {"three", "five"}
    resize("cluster resize 3")
    assert [pod.process.wait(scaled(120)) for pod in added] == [0, 0]
    check_cluster(pods, "three again")


@pytest.mark.heavy
def test_the_previous_release_is_updated_in_place(pods: list[Pod]) -> None:
    sources = unpack_release(PREVIOUS)
    show = ["git", "-C", str(DEPLOY), "show", f"{PREVIOUS}:deploy/kubernetes.yaml"]
    manifest = subprocess.check_output(show, text=True)
    (before,), (after,) = objects("StatefulSet", manifest), objects("StatefulSet")
    for field in ("serviceName", "selector", "podManagementPolicy", "volumeClaimTemplates"):
        assert before["spec"][field] == after["spec"][field]  # Kubernetes rejects a change
    for pod in pods:
        pod.apply(manifest, sources)
    start_before_dns(pods)
    check_cluster(pods, "before")
    for pod in reversed(pods):
        assert pod.stop() == 0
        pod.apply()
        pod.move()
        start_before_dns([pod])
    raised = re.compile(rf"level of the cluster from \d+ to {LATEST}\b")
    pods[1].wait_until(lambda: bool(raised.search(pods[1].log)), "the latest feature level")
    replace_volume(pods[0])
    check_cluster(pods, "after")
    assert keys_of(pods[0]) == {"before", "after"}
    for pod in pods:
        assert pod.network.status_of(f"http://{pod.address}:2379/v2/keys", 60) == 401
    login = pods[0].exec_variables
    for pod in reversed(pods):
        assert pod.stop() == 0
        pod.apply(manifest, sources)
        pod.exec_variables = login  # authentication is stored in the cluster, so it stays enabled
        start_before_dns([pod])
    check_cluster(pods, "rolled-back")
    assert keys_of(pods[0]) == {"before", "after", "rolled-back"}

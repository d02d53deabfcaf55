"""The Kubernetes manifest's pods form a cluster, pass their probes and survive restarts.

`tests/acceptance/test_deploy.py` submits the manifest to an API server.
"""

import re
import shutil
import signal

import pytest
import yaml

from tests.deploy.network import DEPLOY, Host, Network, check_cluster, keys_of

NAMESPACE = "stores"


def objects(kind: str) -> list[dict]:
    documents = yaml.safe_load_all((DEPLOY / "kubernetes.yaml").read_text())
    return [document for document in documents if document["kind"] == kind]


class Pod(Host):
    """Does what the kubelet and the cluster's DNS do for one pod of the StatefulSet."""

    def __init__(self, network: Network, name: str) -> None:
        (stateful_set,) = objects("StatefulSet")
        spec = stateful_set["spec"]
        (self.container,) = spec["template"]["spec"]["containers"]
        self.dns_name = f"{name}.{spec['serviceName']}.{NAMESPACE}.svc"
        self.config_maps = {one["metadata"]["name"]: one["data"] for one in objects("ConfigMap")}
        claims = {claim["metadata"]["name"] for claim in spec["volumeClaimTemplates"]}
        mounts = self.container["volumeMounts"]
        super().__init__(network, name, [m["mountPath"] for m in mounts if m["name"] in claims])

    def variables(self) -> dict[str, str]:
        fields = {"metadata.name": self.name, "metadata.namespace": NAMESPACE}
        found: dict[str, str] = {}
        for source in self.container["envFrom"]:
            found |= self.config_maps[source["configMapRef"]["name"]]
        for one in self.container["env"]:
            if "value" in one:  # a reference can name only an earlier variable
                found[one["name"]] = re.sub(r"\$\((\w+)\)", lambda m: found[m[1]], one["value"])
            else:
                found[one["name"]] = fields[one["valueFrom"]["fieldRef"]["fieldPath"]]
        return found

    def up(self) -> None:
        self.start(self.container["command"], self.variables())

    def publish(self) -> None:
        self.network.publish(self.dns_name, self.address)

    def passes(self, kind: str) -> bool:
        probe = self.container[f"{kind}Probe"]
        ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        url = f"http://{self.address}:{ports[probe['httpGet']['port']]}{probe['httpGet']['path']}"
        return self.network.status_of(url, probe["timeoutSeconds"]) == 200

    def wait_for(self, kind: str) -> None:
        self.wait_until(lambda: self.passes(kind), f"{kind} probe")


@pytest.fixture
def pods(network: Network) -> list[Pod]:
    (stateful_set,) = objects("StatefulSet")
    name, count = stateful_set["metadata"]["name"], stateful_set["spec"]["replicas"]
    return [Pod(network, f"{name}-{number}") for number in range(count)]


def start_before_dns(started: list[Pod]) -> None:
    """Start pods whose names are missing or stale, and publish the names once they are live."""
    for pod in started:
        pod.up()
    for pod in started:
        pod.wait_for("startup")
    for pod in started:
        pod.publish()
    for pod in started:
        pod.wait_for("readiness")


def test_no_pod_waits_for_a_readiness_that_needs_its_peers() -> None:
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
@pytest.mark.timeout(600)
def test_pods_bootstrap_although_their_names_appear_late(pods: list[Pod]) -> None:
    for pod in pods[:2]:
        pod.up()
    for pod in pods[:2]:
        pod.wait_for("startup")
    assert not pods[0].passes("readiness")
    pods[0].wait_for("liveness")
    pods[1].stop(signal.SIGKILL)  # even a restart before the first election is harmless
    pods[0].publish()
    start_before_dns([pods[1]])
    pods[0].wait_for("readiness")
    start_before_dns([pods[2]])  # scheduled after the others have formed the cluster
    check_cluster(pods, "formed")


@pytest.mark.soak
@pytest.mark.timeout(600)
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
@pytest.mark.timeout(600)
def test_a_pod_that_lost_its_volume_is_replaced_as_the_manual_says(pods: list[Pod]) -> None:
    start_before_dns(pods)
    check_cluster(pods, "before")
    first, _, lost = pods
    lost.stop(signal.SIGKILL)
    shutil.rmtree(lost.localize(lost.variables()["ETCD_DATA_DIR"]))
    lost.up()
    assert lost.process.wait(120) == 1
    assert "has already been bootstrapped" in lost.log

    (member_id,) = re.findall(rf"^(\w+), \w+, {lost.name},", first.etcdctl("member", "list"), re.M)
    url = lost.variables()["ETCD_INITIAL_ADVERTISE_PEER_URLS"]
    lost.config_maps["etcdpy"]["ETCD_INITIAL_CLUSTER_STATE"] = "existing"
    # The strict reconfiguration check rejects changes during the cluster's first seconds.
    for words in (["remove", member_id], ["add", lost.name, f"--peer-urls={url}"]):
        command = ["/usr/local/bin/etcdctl", "member", *words]
        first.wait_until(lambda command=command: first.run(*command).returncode == 0, words[0])
    start_before_dns([lost])
    check_cluster(pods, "after")
    assert keys_of(lost) == {"before", "after"}

"""Runs the pods of the StatefulSet without Kubernetes."""

import re
from pathlib import Path

import yaml

from tests.deploy.network import DEPLOY, SOURCES, Host, Network
from tests.style.blocks import get_block

NAMESPACE = "stores"


def objects(kind: str, manifest: str = "") -> list[dict]:
    documents = yaml.safe_load_all(manifest or (DEPLOY / "kubernetes.yaml").read_text())
    return [document for document in documents if document["kind"] == kind]


def secret_of_the_manual() -> tuple[str, str]:
    """Return the name and the key of the Secret that the manual creates."""
    text = get_block("docs/reference/containers.md", "--from-literal=token").text
    (found,) = re.findall(r"create secret generic (\S+) --from-literal=(\w+)=", text)
    return found


class Pod(Host):
    """Does what the kubelet and the cluster's DNS do for one pod of the StatefulSet."""

    def __init__(self, network: Network, name: str) -> None:
        (stateful_set,) = objects("StatefulSet")
        spec = stateful_set["spec"]
        self.domain = f"{spec['serviceName']}.{NAMESPACE}.svc"
        self.apply()
        paths = {mount["name"]: mount["mountPath"] for mount in self.container["volumeMounts"]}
        claims = [claim["metadata"]["name"] for claim in spec["volumeClaimTemplates"]]
        super().__init__(network, name, [paths[claim] for claim in claims])
        secret, key = secret_of_the_manual()
        for volume in spec["template"]["spec"]["volumes"]:
            if volume.get("secret", {}).get("secretName") == secret:
                self.mount_token(f"{paths[volume['name']]}/{key}")

    def apply(self, manifest: str = "", sources: Path = SOURCES) -> None:
        """Use this manifest and image from the next start on; by default, the current ones."""
        (stateful_set,) = objects("StatefulSet", manifest)
        (self.container,) = stateful_set["spec"]["template"]["spec"]["containers"]
        maps = objects("ConfigMap", manifest)
        self.config_maps = {one["metadata"]["name"]: one["data"] for one in maps}
        self._sources = sources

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
        self.start(self.container["command"], self.variables() | {"PYTHONPATH": str(self._sources)})

    def publish(self) -> None:
        self.network.publish(f"{self.name}.{self.domain}", self.address, self.domain)

    def passes(self, kind: str) -> bool:
        probe = self.container[f"{kind}Probe"]
        ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        url = f"http://{self.address}:{ports[probe['httpGet']['port']]}{probe['httpGet']['path']}"
        return self.network.status_of(url, probe["timeoutSeconds"]) == 200

    def wait_for(self, kind: str) -> None:
        self.wait_until(lambda: self.passes(kind), f"{kind} probe")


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

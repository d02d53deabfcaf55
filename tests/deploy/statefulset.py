"""Runs the pods of the StatefulSet without Kubernetes."""

import re
from pathlib import Path

import yaml

from tests.deploy.network import DEPLOY, SOURCES, Host, Network
from tests.style.blocks import get_block

NAMESPACE = "stores"
#: The value of every Secret, so it is both the join token and the password of root.
SECRET = "0123456789abcdef" * 2


def objects(kind: str, manifest: str = "") -> list[dict]:
    documents = yaml.safe_load_all(manifest or (DEPLOY / "kubernetes.yaml").read_text())
    return [document for document in documents if document["kind"] == kind]


def secrets_of_the_manual() -> list[tuple[str, str]]:
    """Return the name and the key of each Secret that the manual creates."""
    text = get_block("docs/guides/kubernetes.md", "--from-literal=token").text
    return re.findall(r"create secret generic (\S+) --from-literal=([\w-]+)=", text)


class Pod(Host):
    """Does what the kubelet and the cluster's DNS do for one pod of the StatefulSet."""

    def __init__(self, network: Network, name: str) -> None:
        (stateful_set,) = objects("StatefulSet")
        spec = stateful_set["spec"]
        self.domain = f"{spec['serviceName']}.{NAMESPACE}.svc"
        (container,) = spec["template"]["spec"]["containers"]
        paths = {mount["name"]: mount["mountPath"] for mount in container["volumeMounts"]}
        claims = [claim["metadata"]["name"] for claim in spec["volumeClaimTemplates"]]
        super().__init__(network, name, [paths[claim] for claim in claims])
        self.apply()

    def apply(self, manifest: str = "", sources: Path = SOURCES) -> None:
        """Use this manifest and image from the next start on; by default, the current ones."""
        (stateful_set,) = objects("StatefulSet", manifest)
        spec = stateful_set["spec"]["template"]["spec"]
        (self.container,) = spec["containers"]
        maps = objects("ConfigMap", manifest)
        self.config_maps = {one["metadata"]["name"]: one["data"] for one in maps}
        self._sources = sources
        paths = {mount["name"]: mount["mountPath"] for mount in self.container["volumeMounts"]}
        for volume in spec["volumes"]:
            if "secret" in volume:
                self._mount_secret(volume["secret"], paths[volume["name"]])
        # `kubectl exec` passes the container's variables to its command.
        self.exec_variables = {
            name: value for name, value in self.variables().items() if name.startswith("ETCDCTL_")
        }

    def _mount_secret(self, secret: dict, folder: str) -> None:
        key = dict(secrets_of_the_manual())[secret["secretName"]]
        file_names = {item["key"]: item["path"] for item in secret.get("items", [])}
        local = self.network.directory / f"{self.name}-{secret['secretName']}"
        local.write_text(SECRET)
        self.mount(f"{folder}/{file_names[key] if file_names else key}", local)

    def variables(self) -> dict[str, str]:
        fields = {"metadata.name": self.name, "metadata.namespace": NAMESPACE}
        found: dict[str, str] = {}
        for source in self.container["envFrom"]:
            found |= self.config_maps[source["configMapRef"]["name"]]
        for one in self.container["env"]:
            if "value" in one:  # a reference can name only an earlier variable
                found[one["name"]] = re.sub(r"\$\((\w+)\)", lambda m: found[m[1]], one["value"])
            elif reference := one["valueFrom"].get("secretKeyRef"):
                assert (reference["name"], reference["key"]) in secrets_of_the_manual()
                found[one["name"]] = SECRET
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

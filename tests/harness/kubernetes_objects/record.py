"""Records objects.json: `python -m tests.harness.kubernetes_objects.record`."""

import base64
import json
import tempfile
from pathlib import Path
from typing import Any

from etcdpy.testing import EtcdCluster
from tests.acceptance.kubernetes import ApiServer
from tests.harness.kubernetes_objects import PASSWORDS, PATH

ENCRYPTION = """\
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [serviceaccounts]
  providers:
  - aescbc: {keys: [{name: key1, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}
"""
DEFINITION = """\
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: backups.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: backups, kind: Backup}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""


def pod_spec(image: str) -> dict[str, Any]:
    container = {
        "name": "web",
        "image": image,
        "args": ["--port", "8080"],
        "ports": [{"containerPort": 8080}],
        "env": [{"name": "MODE", "value": "production"}],
        "resources": {"limits": {"cpu": "500m", "memory": "128Mi"}},
        "readinessProbe": {"httpGet": {"path": "/healthz", "port": 8080}},
    }
    return {"containers": [container]}


def deployment(image: str) -> dict[str, Any]:
    labels = {"app": "web"}
    template = {"metadata": {"labels": labels}, "spec": pod_spec(image)}
    return {"spec": {"replicas": 3, "selector": {"matchLabels": labels}, "template": template}}


SETTINGS = {
    "data": {"app.conf": "listen 8080\nworkers 4\n", "greeting": "<b>Grüße</b>"},
    "binaryData": {"icon": "iVBORw0KGgo="},
}
LEASE = {"holderIdentity": "node-1", "renewTime": "2026-01-02T03:04:05.678901Z"}
BACKUP = {"schedule": "0 3 * * *", "keep": 7, "bytes": 2**53 + 1}
#: The name in the corpus, the kubectl command, the type, the key below /registry and the fields.
OBJECTS = [
    ("deployment-1", "create", "apps/v1 Deployment", "deployments", deployment("nginx:1.27")),
    ("deployment-2", "replace", "apps/v1 Deployment", "deployments", deployment("nginx:1.28")),
    ("pod", "create", "v1 Pod", "pods", {"spec": pod_spec("nginx:1.27")}),
    ("configmap", "apply", "v1 ConfigMap", "configmaps", SETTINGS),
    ("secret-1", "apply", "v1 Secret", "secrets", {"stringData": {"password": PASSWORDS[0]}}),
    ("secret-2", "apply", "v1 Secret", "secrets", {"stringData": {"password": PASSWORDS[1]}}),
    ("lease", "create", "coordination.k8s.io/v1 Lease", "leases", {"spec": LEASE}),
    ("encrypted", "create", "v1 ServiceAccount", "serviceaccounts", {}),
    ("custom", "create", "example.com/v1 Backup", "example.com/backups", {"spec": BACKUP}),
]


def record(directory: Path) -> dict[str, dict[str, str]]:
    (directory / "encryption.yaml").write_text(ENCRYPTION)
    flag = f"--encryption-provider-config={directory}/encryption.yaml"
    recorded = {}
    with (
        EtcdCluster(1) as cluster,
        ApiServer(directory / "api", [cluster.members[0].client_url], flag) as api,
    ):
        api.start()
        api.kubectl("create", "namespace", "shop")
        api.kubectl("create", "--validate=false", "-f-", stdin=DEFINITION)
        api.kubectl("wait", "--for=condition=established", "crd/backups.example.com")
        for name, command, type_name, folder, fields in OBJECTS:
            version, kind = type_name.split()
            metadata = {"name": "web", "namespace": "shop", "labels": {"app": "web"}}
            document = {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}
            output = api.kubectl(command, "--validate=false", "-f-", stdin=json.dumps(document))
            key = f"/registry/{folder}/shop/web"
            found = cluster.client.get(key)
            assert found, output
            recorded[name] = {"key": key, "value": base64.b64encode(found.value).decode()}
    return recorded


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as place:
        PATH.write_text(json.dumps(record(Path(place)), indent=1) + "\n")

"""The chart replaces Bitnami's in APISIX, Milvus and Mayastor, with the manual's values."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.deploy.chart import needs_helm, pod_of
from tests.harness.process import ROOT
from tools.generate_manifest import CHART

pytestmark = pytest.mark.slow

#: The keys that each parent passes to its subchart.
PARENTS = {
    "APISIX": """
        image: {registry: docker.io, repository: other, tag: latest}
        auth: {rbac: {create: false, rootPassword: ""}, tls: {enabled: false, verify: true}}
        containerSecurityContext: {enabled: false}
        prefix: /apisix
        timeout: 30
        service: {port: 2379}
    """,
    "Milvus": """
        name: etcd
        auth: {rbac: {create: false, enabled: false}, token: {enabled: false}}
        livenessProbe: {enabled: true, timeoutSeconds: 10}
        readinessProbe: {enabled: true, periodSeconds: 20, timeoutSeconds: 10}
        persistence: {enabled: true, accessMode: ReadWriteOnce, storageClass: null}
        service: {type: ClusterIP, port: 2379, peerPort: 2380}
    """,
    "Mayastor": """
        auth: {rbac: {create: false, enabled: false, allowNoneAuthentication: true}}
        client: {secureTransport: false}
        peer: {secureTransport: false}
        clusterDomain: cluster.local
        debug: false
        externalUrl: ""
        localpvScConfig: {enabled: true}
        persistence: {enabled: true, reclaimPolicy: Delete}
        podAntiAffinityPreset: hard
        removeMemberOnContainerTermination: false
        service: {type: ClusterIP, port: 2379, nodePorts: {clientPort: 31379}}
        volumePermissions: {enabled: true}
    """,
}


@needs_helm
@pytest.mark.parametrize("parent", PARENTS)
def test_the_values_of_a_parent_are_accepted(parent: str, tmp_path: Path) -> None:
    manual = (ROOT / "docs/guides/kubernetes.md").read_text()
    (values,) = re.findall(rf"```yaml\n(etcd:  # for {parent}\n.*?)```", manual, re.S)
    dependency = yaml.safe_load(re.findall(r"`(\{name: etcdpy, .*?\})`", manual)[0])
    chart = {"apiVersion": "v2", "name": "a", "version": "1.0.0", "dependencies": [dependency]}
    (tmp_path / "Chart.yaml").write_text(json.dumps(chart))
    (tmp_path / "values.yaml").write_text(json.dumps({"etcd": yaml.safe_load(PARENTS[parent])}))
    shutil.copytree(CHART, tmp_path / "charts" / "etcdpy")
    command = ["helm", "template", "a", str(tmp_path), "--values=-"]
    output = subprocess.check_output(command, input=values, text=True)
    objects = {(one["kind"], one["metadata"]["name"]): one for one in yaml.safe_load_all(output)}
    assert {("Service", "a-etcd"), ("Service", "a-etcd-client")} <= objects.keys()
    pod = pod_of(objects["StatefulSet", "a-etcd"])
    assert pod["containers"][0]["image"] == "registry.example.com/etcdpy:VERSION"
    (rule,) = pod["affinity"]["podAntiAffinity"]
    assert rule.startswith("required" if parent == "Mayastor" else "preferred")

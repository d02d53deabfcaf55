"""The chart looks at the installed release, and rejects an upgrade before anything has changed."""

import base64
import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from tests.deploy.chart import needs_helm, render, run_helm

pytestmark = [pytest.mark.slow, needs_helm]

LOOKUP = ("--dry-run=server", "--disable-openapi-validation", "--take-ownership")
STATEFUL_SET = "/apis/apps/v1/namespaces/stores/statefulsets/a-etcdpy"
SECRET = "/api/v1/namespaces/stores/secrets/a-etcdpy-"
KINDS = {
    "v1": ("Secret", "ConfigMap", "Service"),
    "apps/v1": ("StatefulSet",),
    "policy/v1": ("PodDisruptionBudget",),
    "networking.k8s.io/v1": ("NetworkPolicy",),
}
CHANGE = {"logLevel": "debug"}


def discovery() -> dict[str, dict]:
    found = {"/version": {"gitVersion": "v1.34.0"}, "/api": {"versions": ["v1"]}}
    groups = []
    for version, kinds in KINDS.items():
        resources = [{"name": f"{one.lower()}s", "kind": one, "namespaced": True} for one in kinds]
        group = version.rpartition("/")[0]
        path = f"/apis/{version}" if group else "/api/v1"
        found[path] = {"groupVersion": version, "resources": resources}
        if group:
            groups.append({"name": group, "versions": [{"groupVersion": version, "version": "v1"}]})
    return found | {"/apis": {"groups": groups}}


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[dict[str, dict]]:
    """Yield the objects, by path, of an API server that only responds to reads."""
    objects = discovery()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            found = objects.get(self.path.partition("?")[0])
            self.send_response(200 if found else 404)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(found or {}).encode())

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        config = {
            "clusters": [{"name": "a", "cluster": {"server": url}}],
            "contexts": [{"name": "a", "context": {"cluster": "a"}}],
            "current-context": "a",
        }
        (tmp_path / "config").write_text(json.dumps(config))
        monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
        monkeypatch.setenv("KUBECACHEDIR", str(tmp_path))
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield objects
        server.shutdown()
        thread.join()


def install(cluster: dict, values: dict, **status: object) -> dict:
    stateful_set = cluster[STATEFUL_SET] = render(values)["StatefulSet"]
    stateful_set["status"] = {"currentRevision": "1", "updateRevision": "1"} | status
    return stateful_set


def error_of(values: dict) -> str:
    done = run_helm(values, *LOOKUP)
    return done.stderr if done.returncode else ""


@pytest.mark.parametrize(
    ("size", "ready", "is_rejected"),
    [
        *[(3, 2, True), (4, 3, True), (5, 3, True)],
        *[(1, 1, False), (2, 2, False), (3, 3, False), (5, 4, False), (3, 1, False), (3, 0, False)],
    ],
)
def test_pods_are_not_changed_while_exactly_a_quorum_is_ready(
    cluster: dict, size: int, ready: int, is_rejected: bool
) -> None:
    values = {"replicaCount": size}
    install(cluster, values, **({"readyReplicas": ready} if ready else {}))
    error = error_of(values | CHANGE)
    assert f"only {ready} of {size} members are ready" in error if is_rejected else error == ""


def test_other_changes_a_cure_and_a_forced_change_are_accepted(cluster: dict) -> None:
    stateful_set = install(cluster, {}, readyReplicas=2, updatedReplicas=2)
    assert error_of({"replicaCount": 5, "pdb": {"create": False}}) == ""
    assert "set forceRevision=1 " in error_of(CHANGE | {"forceRevision": 7})
    assert error_of(CHANGE | {"forceRevision": 1}) == ""
    stateful_set["status"]["updateRevision"] = "2"
    assert error_of(CHANGE) == ""


def test_a_release_without_the_checksum_is_guarded_too(cluster: dict) -> None:
    stateful_set = install(cluster, {}, readyReplicas=2)
    stateful_set["metadata"].pop("annotations", None)
    assert "would cost the quorum" in error_of(CHANGE)
    stateful_set["status"]["readyReplicas"] = 3
    assert error_of(CHANGE) == ""


@pytest.mark.parametrize(
    ("old", "new", "changed"),
    [
        ({}, {"size": "20Gi"}, "size"),
        ({}, {"size": "10G"}, "size"),
        ({}, {"storageClass": "fast"}, "storageClass"),
        ({"storageClass": "-"}, {}, "storageClass"),
        ({"storageClass": "-"}, {"storageClass": "-"}, ""),
        ({"size": "512Mi", "storageClass": "a"}, {"size": "0.5Gi", "storageClass": "a"}, ""),
        ({"size": "1181116006400m"}, {"size": "1.1Gi"}, ""),
    ],
)
def test_a_change_of_the_volumes_is_rejected(
    cluster: dict, old: dict, new: dict, changed: str
) -> None:
    install(cluster, {"persistence": old}, readyReplicas=3)
    error = error_of({"replicaCount": 1, "persistence": new})
    assert f"persistence.{changed} cannot be changed" in error if changed else error == ""


def test_kubernetes_validates_the_pods_before_a_job_removes_members(cluster: dict) -> None:
    install(cluster, {}, readyReplicas=3)
    assert "StatefulSet-check" not in render(CHANGE, *LOOKUP)
    objects = render(CHANGE | {"replicaCount": 1}, *LOOKUP)
    check = objects["StatefulSet-check"]
    job = objects["Job-resize"]
    assert check["spec"]["replicas"] == 0
    assert check["spec"]["template"] == objects["StatefulSet"]["spec"]["template"]
    assert check["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade"
    weights = [int(one["metadata"]["annotations"]["helm.sh/hook-weight"]) for one in (check, job)]
    assert weights[0] < weights[1]


def test_the_stateful_set_of_another_chart_is_not_taken_over(cluster: dict) -> None:
    spec = install(cluster, {})["spec"]
    spec["selector"]["matchLabels"]["app.kubernetes.io/instance"] = "a"
    spec["serviceName"] += "-headless"  # as in Bitnami's
    assert "another chart's" in error_of({})


def test_a_release_whose_selector_a_post_renderer_extends_is_upgraded(cluster: dict) -> None:
    install(cluster, {}, readyReplicas=3)["spec"]["selector"]["matchLabels"]["team"] = "a"
    assert error_of(CHANGE) == ""
    # Helm 3 does not post-render hooks, and Kubernetes rejects a selector that the pods lack.
    check = render({"replicaCount": 1}, *LOOKUP)["StatefulSet-check"]["spec"]
    assert check["selector"]["matchLabels"] == check["template"]["metadata"]["labels"]


def test_no_revision_holds_a_secret_that_exists(cluster: dict) -> None:
    for secret in ("Secret-join", "Secret-root"):
        annotations = render({}, *LOOKUP)[secret]["metadata"]["annotations"]
        assert annotations["helm.sh/hook"] == "pre-install,pre-upgrade"
    for name, key in (("join", "token"), ("root", "etcd-root-password")):
        data = {key: base64.b64encode(b"kept").decode()}
        cluster[SECRET + name] = {"apiVersion": "v1", "kind": "Secret", "data": data}
    objects = render({"auth": {"rbac": {"rootPassword": "kept"}}}, *LOOKUP)
    assert [name for name in objects if name.startswith("Secret")] == []
    assert "differs from the Secret" in error_of({"auth": {"rbac": {"rootPassword": "other"}}})
    assert "has no key word" in error_of({"auth": {"rbac": {"existingSecretPasswordKey": "word"}}})

"""The Helm chart renders what its values ask for, and rejects the rest."""

import json
import re

import pytest
import yaml

from etcdpy.server.settings.config import FIELDS
from tests.deploy.chart import needs_helm, pod_of, render, run_helm
from tests.style.blocks import get_block
from tools.generate_manifest import ALERTS, CHART, CHART_ALERTS, MANIFEST, render_manifest

TLS = {"secureTransport": True, "existingSecret": "certificates"}
EVERYTHING = {
    "auth": {"client": TLS | {"enableAuthentication": True}, "peer": TLS},
    "backup": {"existingClaim": "share", "existingSecret": "backup-key", "retention": "3d"},
    "autoCompactionMode": "revision",
    "autoCompactionRetention": 1000000,
    "logLevel": "warn",
    "podLabels": {"team": "a"},
    "extraEnvVars": [{"name": "ETCD_IF_EMPTY", "value": "restore"}],
    "networkPolicy": {"allowExternal": False},
    "metrics": {"serviceMonitor": {"enabled": True}, "prometheusRule": {"enabled": True}},
}


def variables_of(workload: dict) -> dict:
    (container,) = pod_of(workload)["containers"]
    return {one["name"]: one.get("value", one.get("valueFrom")) for one in container["env"]}


@pytest.fixture(scope="module")
def everything() -> dict[str, dict]:
    return render(EVERYTHING)


@pytest.mark.slow
@needs_helm
def test_the_values_of_the_guide_set_up_an_encrypted_backup() -> None:
    page = (CHART.parents[2] / "docs/guides/kubernetes.md").read_text()
    (values,) = re.findall(r"```yaml\n(image:.*?)```", page, re.S)
    rendered = json.dumps(render(yaml.safe_load(values))["StatefulSet"])
    commands = get_block("docs/guides/kubernetes.md", "backup.key").text
    secrets = re.findall(r"create secret generic (\S+)", commands)
    wanted = ["ETCD_BACKUP_URL", "ETCD_BACKUP_KEY_FILE", *secrets]
    assert [name for name in wanted if f'"{name}"' not in rendered] == []


@pytest.mark.slow
@needs_helm
def test_the_manifest_is_current() -> None:
    assert MANIFEST.read_text() == render_manifest(), "run `make manifest`"


def test_the_charts_alerts_are_current() -> None:
    assert CHART_ALERTS.read_text() == ALERTS.read_text(), "run `make manifest`"


def test_the_schema_allows_only_the_listed_values_and_those_of_parents() -> None:
    def check(values: dict, schema: dict) -> None:
        assert schema["additionalProperties"] is False
        own = {name for name, one in schema["properties"].items() if "description" not in one}
        assert values.keys() == own
        for name, value in values.items():
            if "properties" in schema["properties"][name]:
                check(value, schema["properties"][name])

    check(
        yaml.safe_load((CHART / "values.yaml").read_text()),
        json.loads((CHART / "values.schema.json").read_text()),
    )


@pytest.mark.slow
@needs_helm
@pytest.mark.parametrize(
    ("values", "reason"),
    [
        ({"replicas": 3}, "replicas"),
        ({"auth": {"peer": {"useAutoTLS": True}}}, "useAutoTLS"),
        ({"persistence": {"enabled": False}}, "enabled"),
        ({"service": {"port": 2479}}, "port"),
        ({"service": {"type": "NodePort"}}, "type"),
        ({"auth": {"rbac": {"enabled": True}}}, "enabled"),
        ({"client": {"secureTransport": True}}, "secureTransport"),
        ({"replicaCount": 0}, "replicaCount"),
        ({"replicaCount": 10}, "replicaCount"),
        ({"image": {}}, "set image.repository"),
        ({"fullnameOverride": "a" * 53}, "52 characters"),
        ({"auth": {"client": {"secureTransport": True}}}, "set auth.client.existingSecret"),
        ({"auth": {"peer": {"existingSecret": "a"}}}, "set auth.peer.secureTransport"),
        ({"auth": {"rbac": {"create": False, "rootPassword": "a"}}}, "set auth.rbac.create"),
        ({"auth": {"rbac": {"existingSecret": "a", "rootPassword": "a"}}}, "only one"),
        ({"auth": {"rbac": {"create": False, "enableV2": True}}}, "set auth.rbac.create"),
        ({"backup": {"url": "/tmp/backups"}}, "s3://"),
        ({"backup": {"url": "s3://a", "existingClaim": "a"}}, "only one"),
        ({"backup": {"existingSecret": "a"}}, "no backup"),
        ({"metrics": {"prometheusRule": {"enabled": True}}}, "set metrics.serviceMonitor"),
    ],
)
def test_unknown_and_contradictory_values_are_rejected(values: dict, reason: str) -> None:
    done = run_helm(values)
    assert done.returncode != 0
    assert reason in done.stderr


@pytest.mark.slow
@needs_helm
def test_the_default_has_a_random_token_and_password_and_no_v2_api() -> None:
    first = render({})
    second = render({})
    for secret in ("Secret-join", "Secret-root"):
        assert first[secret]["data"] != second[secret]["data"]
        assert first[secret]["metadata"]["annotations"]["helm.sh/resource-policy"] == "keep"
    assert variables_of(first["StatefulSet"])["ETCD_ENABLE_V2"] == "false"
    reference = variables_of(first["StatefulSet"])["ETCDCTL_PASSWORD"]["secretKeyRef"]
    assert reference == {"name": "a-etcdpy-root", "key": "etcd-root-password"}
    assert [*first["Secret-root"]["data"]] == [reference["key"]]


@pytest.mark.slow
@needs_helm
def test_the_resize_job_is_the_only_job(everything: dict) -> None:
    assert [name for name in everything if name.startswith("Job")] == ["Job-resize"]


@pytest.mark.slow
@needs_helm
def test_the_pods_need_no_password_if_authentication_is_off() -> None:
    stateful_set = render({"auth": {"rbac": {"create": False}}})["StatefulSet"]
    assert not [name for name in variables_of(stateful_set) if "PASSWORD" in name]
    assert [one["name"] for one in pod_of(stateful_set)["volumes"]] == ["join", "tmp"]


@pytest.mark.slow
@needs_helm
def test_existing_secrets_replace_the_generated_ones() -> None:
    rbac = {"existingSecret": "mine", "existingSecretPasswordKey": "word"}
    objects = render({"joinToken": {"existingSecret": "token"}, "auth": {"rbac": rbac}})
    assert not [name for name in objects if name.startswith("Secret")]
    assert pod_of(objects["StatefulSet"])["volumes"][0]["secret"]["secretName"] == "token"
    volumes = {one["name"]: one for one in pod_of(objects["StatefulSet"])["volumes"]}
    assert volumes["root"]["secret"]["secretName"] == "mine"
    assert volumes["root"]["secret"]["items"] == [{"key": "word", "path": "password"}]
    password = variables_of(objects["StatefulSet"])["ETCDCTL_PASSWORD"]
    assert password == {"secretKeyRef": {"name": "mine", "key": "word"}}


@pytest.mark.slow
@needs_helm
def test_scaling_restarts_no_pod_and_can_delete_only_surplus_claims() -> None:
    three = render({})
    nine = render({"replicaCount": 9})
    assert nine["StatefulSet"]["spec"] == three["StatefulSet"]["spec"] | {"replicas": 9}
    assert nine["ConfigMap"]["data"] == {"CLUSTER_SIZE": "9"}
    for size, objects in ((3, three), (9, nine)):
        job = objects["Job-resize"]
        (rule,) = objects["Role-resize"]["rules"]
        assert job["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade,pre-rollback"
        assert variables_of(job)["NEW_SIZE"] == str(size)
        assert rule["resourceNames"] == [f"data-a-etcdpy-{number}" for number in range(size, 10)]


@pytest.mark.slow
@needs_helm
def test_every_variable_is_a_setting_and_every_file_is_mounted(everything: dict) -> None:
    settings = {"ETCD_" + field.flag.upper().replace("-", "_") for field in FIELDS}
    for name in ("StatefulSet", "Job-resize"):
        pod = pod_of(everything[name])
        variables = variables_of(everything[name])
        mounts = pod["containers"][0]["volumeMounts"]
        assert {one for one in variables if one.startswith("ETCD_")} <= settings
        assert {one["name"] for one in mounts} - {"data"} == {one["name"] for one in pod["volumes"]}
        folders = {str(one).rpartition("/")[0] for one in variables.values() if str(one)[0] == "/"}
        assert folders <= {one["mountPath"] for one in mounts}
    variables = variables_of(everything["StatefulSet"])
    assert variables["ETCD_AUTO_COMPACTION_RETENTION"] == "1000000"
    assert variables["ETCD_BACKUP_URL"] == "/mnt/backup/a-etcdpy"
    assert variables["ETCD_CLIENT_CERT_AUTH"] == "true"
    plain = [name for name, value in variables.items() if "http://" in str(value)]
    assert plain == ["ETCD_LISTEN_METRICS_URLS"]


@pytest.mark.slow
@needs_helm
def test_tls_alone_requires_no_client_certificate() -> None:
    variables = variables_of(render({"auth": {"client": TLS}})["StatefulSet"])
    assert "ETCD_TRUSTED_CA_FILE" not in variables
    assert variables["ETCDCTL_CACERT"] == "/etc/etcdpy/client/ca.crt"
    assert variables["ETCD_JOIN"].startswith("http://")


@pytest.mark.slow
@needs_helm
def test_the_job_reaches_the_client_port_and_is_not_taken_for_a_member(everything: dict) -> None:
    members = everything["StatefulSet"]["spec"]["selector"]["matchLabels"]
    clients = everything["NetworkPolicy"]["spec"]["ingress"][0]["from"][0]["podSelector"]
    labels = everything["Job-resize"]["spec"]["template"]["metadata"]["labels"].items()
    assert clients["matchLabels"].items() <= labels
    assert not members.items() <= labels
    script = pod_of(everything["Job-resize"])["containers"][0]["command"][-1]
    assert script == (CHART / "files" / "hook.py").read_text()
    assert "$(" not in script  # the kubelet would expand it


@pytest.mark.slow
@needs_helm
def test_all_alerts_select_the_job_of_the_service_monitor(everything: dict) -> None:
    monitor = everything["ServiceMonitor"]["spec"]
    assert monitor["selector"]["matchLabels"] == everything["Service"]["metadata"]["labels"]
    (group,) = everything["PrometheusRule"]["spec"]["groups"]
    assert len(group["rules"]) == ALERTS.read_text().count("- alert:")
    jobs = {job for rule in group["rules"] for job in re.findall(r'job="(.*?)"', rule["expr"])}
    assert jobs == {monitor["endpoints"][0]["relabelings"][0]["replacement"]} == {"stores/a-etcdpy"}


@pytest.mark.slow
@needs_helm
def test_the_user_id_can_be_left_to_the_platform() -> None:
    objects = render({"omitUserId": True})
    for name in ("StatefulSet", "Job-resize"):
        context = pod_of(objects[name])["securityContext"]
        assert context["runAsNonRoot"]
        assert not {"runAsUser", "runAsGroup", "fsGroup"} & context.keys()


@pytest.mark.slow
@needs_helm
def test_the_resize_job_starts_before_the_secrets_exist(everything: dict) -> None:
    job = everything["Job-resize"]
    references = [one["secret"] for one in pod_of(job)["volumes"]]
    references += [variables_of(job)["ETCDCTL_PASSWORD"]["secretKeyRef"]]
    assert [one.get("optional") for one in references] == [True, True]


@pytest.mark.slow
@needs_helm
def test_the_job_takes_labels_and_annotations_but_keeps_its_own() -> None:
    labels = {"team": "a", "app.kubernetes.io/name": "a-etcdpy"}
    objects = render({"jobs": {"labels": labels, "annotations": {"b": "c", "helm.sh/hook": "x"}}})
    job = objects["Job-resize"]
    assert "upgrade" in job["metadata"]["annotations"]["helm.sh/hook"]
    for metadata in (job["metadata"], job["spec"]["template"]["metadata"]):
        assert (metadata["labels"]["team"], metadata["annotations"]["b"]) == ("a", "c")
        assert metadata["labels"]["app.kubernetes.io/name"] == "a-etcdpy-resize"


@needs_helm
def test_the_key_jobs_may_be_empty() -> None:
    assert render({"jobs": None})["Job-resize"] == render({})["Job-resize"]


@pytest.mark.slow
@needs_helm
def test_the_manual_applies_the_resize_job_alone_first() -> None:
    block = get_block("docs/guides/kubernetes.md", "--show-only").text
    objects = render({}, "--show-only", re.findall(r"--show-only (\S+)", block)[0])
    kinds = ("ServiceAccount", "Role", "RoleBinding", "Job")
    assert objects.keys() == {f"{kind}-resize" for kind in kinds}


def test_the_notes_give_the_manuals_command_that_replaces_the_other_pods() -> None:
    notes = (CHART / "templates" / "NOTES.txt").read_text()
    notes = notes.replace(" -n {{ .Release.Namespace }}", "").replace("{{ $name }}", "etcdpy")
    commands = get_block("docs/guides/kubernetes.md", "updateRevision").text.splitlines()
    assert [command for command in commands if command not in notes] == []

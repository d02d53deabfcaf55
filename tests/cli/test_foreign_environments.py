"""The environments that other installers give to etcd start a member that keeps strangers out."""

import subprocess
from pathlib import Path

import pytest

from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import BareMember, Kind, wait_until
from tests.harness.secure import Files

_COMMON = {
    "ETCD_NAME": "etcd1",
    "ETCD_DATA_DIR": "data",
    "ETCD_LISTEN_CLIENT_URLS": "{client}",
    "ETCD_ADVERTISE_CLIENT_URLS": "{client}",
    "ETCD_LISTEN_PEER_URLS": "{peer}",
    "ETCD_INITIAL_ADVERTISE_PEER_URLS": "{peer}",
    "ETCD_INITIAL_CLUSTER": "etcd1={peer}",
    "ETCD_INITIAL_CLUSTER_STATE": "new",
    "ETCD_INITIAL_CLUSTER_TOKEN": "etcd-cluster-1",
    "ETCD_CERT_FILE": "{cert}",
    "ETCD_KEY_FILE": "{key}",
    "ETCD_PEER_CERT_FILE": "{cert}",
    "ETCD_PEER_KEY_FILE": "{key}",
}
_MUTUAL_TLS = {
    "ETCD_TRUSTED_CA_FILE": "{ca}",
    "ETCD_CLIENT_CERT_AUTH": "true",
    "ETCD_PEER_TRUSTED_CA_FILE": "{ca}",
    "ETCD_PEER_CLIENT_CERT_AUTH": "True",
}
#: What OpenShift wrote for etcd 2, in place of `_MUTUAL_TLS`.
_FORMER_CA_FILES = {"ETCD_CA_FILE": "{ca}", "ETCD_PEER_CA_FILE": "{ca}"}
_OPENSHIFT = {
    "ETCD_HEARTBEAT_INTERVAL": "500",
    "ETCD_ELECTION_TIMEOUT": "2500",
    "ETCD_QUOTA_BACKEND_BYTES": "4294967296",
    "ETCD_DEBUG": "False",
    "ETCD_DISCOVERY": "",
}
_KUBESPRAY = {
    "ETCD_METRICS": "basic",
    "ETCD_HEARTBEAT_INTERVAL": "250",
    "ETCD_ELECTION_TIMEOUT": "5000",
    "ETCD_PROXY": "off",
    "ETCD_AUTO_COMPACTION_RETENTION": "8",
    "ETCD_SNAPSHOT_COUNT": "10000",
    "ETCD_ENABLE_V2": "true",
    "ETCD_UNSUPPORTED_ARCH": "arm64",
    "ETCDCTL_ENDPOINTS": "{client}",
    "ETCDCTL_CACERT": "{ca}",
    "ETCDCTL_CA_FILE": "{ca}",
    "ETCDCTL_CERT_FILE": "{cert}",
    "ETCDCTL_KEY_FILE": "{key}",
}
#: Bitnami's image, in a namespace that has a Service named etcd.
_BITNAMI_ON_KUBERNETES = {
    "ALLOW_NONE_AUTHENTICATION": "yes",
    "ETCD_ROOT_PASSWORD": "",
    "ETCD_BASE_DIR": "/opt/bitnami/etcd",
    "ETCD_CONF_DIR": "/opt/bitnami/etcd/conf",
    "ETCD_CONF_FILE": "/opt/bitnami/etcd/conf/etcd.yaml",
    "ETCD_SNAPSHOTS_DIR": "/snapshots",
    "ETCD_SNAPSHOT_HISTORY_LIMIT": "1",
    "ETCD_NEW_MEMBERS_ENV_FILE": "data/new_member_envs",
    "ETCD_DAEMON_USER": "etcd",
    "ETCD_CLUSTER_DOMAIN": "etcd-headless.default.svc",
    "ETCD_START_FROM_SNAPSHOT": "no",
    "ETCD_DISASTER_RECOVERY": "no",
    "ETCD_ON_K8S": "yes",
    "ETCD_SERVICE_HOST": "127.0.0.1",
    "ETCD_SERVICE_PORT": "2379",
    "ETCD_SERVICE_PORT_CLIENT": "2379",
    "ETCD_PORT": "tcp://127.0.0.1:2379",
    "ETCD_PORT_2379_TCP_ADDR": "127.0.0.1",
}
WORKING = {
    "Kubespray": _MUTUAL_TLS | _KUBESPRAY,
    "OpenShift": _MUTUAL_TLS | _OPENSHIFT,
    "OpenShift with the former names too": _MUTUAL_TLS | _OPENSHIFT | _FORMER_CA_FILES,
    "Bitnami on Kubernetes": _MUTUAL_TLS | _BITNAMI_ON_KUBERNETES,
}
#: A configuration file that replaces `_COMMON` and `_MUTUAL_TLS`, with both names of the CA file.
_FILE = """\
listen-client-urls: {client}
advertise-client-urls: {client}
listen-peer-urls: {peer}
client-transport-security: &tls
  cert-file: {cert}
  key-file: {key}
  ca-file: {ca}
  trusted-ca-file: {ca}
peer-transport-security: *tls
"""

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Files:
    return Files.make(tmp_path_factory.mktemp("files"))


@pytest.fixture
def places(files: Files) -> dict[str, object]:
    urls = {name: f"https://127.0.0.1:{free_port()}" for name in ("client", "peer")}
    return urls | {"cert": files.server.cert, "key": files.server.key, "ca": files.authority.path}


def member_with(directory: Path, places: dict, variables: dict[str, str]) -> BareMember:
    member = BareMember(Kind.ETCDPY, directory)
    filled = {name: text.format_map(places) for name, text in (_COMMON | variables).items()}
    environment = member.environment() | filled
    member.environment = lambda: environment
    return member


def check_requires_a_certificate(member: BareMember, places: dict) -> None:
    member.launch()

    def is_decided() -> bool:
        return not member.is_running or " is ready at " in member.log_text()

    wait_until(is_decided, DEADLINE_S, "it starts or exits")
    assert member.is_running, member.log_text()
    curl = ["curl", "-fs", "--cacert", places["ca"], f"{places['client']}/v2/keys"]
    certificate = ["--cert", places["cert"], "--key", places["key"]]
    assert subprocess.call([*curl, *certificate], stdout=subprocess.DEVNULL) == 0
    assert subprocess.call(curl, stdout=subprocess.DEVNULL) != 0


@pytest.mark.parametrize("installer", WORKING)
def test_an_installers_variables_start_a_member(tmp_path, places, installer):
    with member_with(tmp_path, places, WORKING[installer]) as member:
        check_requires_a_certificate(member, places)


def test_all_of_them_start_a_member_beside_a_configuration_file(tmp_path, places):
    (tmp_path / "etcd.yml").write_text(_FILE.format_map(places))
    variables = {"ETCD_CONFIG_FILE": "etcd.yml"}
    for installers_variables in WORKING.values():
        variables |= installers_variables
    with member_with(tmp_path, places, variables) as member:
        check_requires_a_certificate(member, places)


def test_only_the_former_ca_files_stop_the_member_until_they_are_renamed(tmp_path, places):
    variables = _OPENSHIFT | _FORMER_CA_FILES
    for former in _FORMER_CA_FILES:
        present = former.replace("CA_FILE", "TRUSTED_CA_FILE")
        with member_with(tmp_path, places, variables) as member:
            member.launch()
            assert member.wait_exit() == 1
            assert f"rename it to {present}," in member.log_text()
        variables[present] = variables.pop(former)
    with member_with(tmp_path, places, variables) as member:
        check_requires_a_certificate(member, places)

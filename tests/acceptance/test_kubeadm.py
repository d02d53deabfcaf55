"""etcdpy runs the static pod that kubeadm generates, with the command line unchanged.

kubeadm's ports are fixed and it rejects a loopback address, so the test runs in a network
namespace of its own.
"""

import ctypes
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.acceptance.environment import plain_environment, run_or_skip
from tests.acceptance.kubernetes import ApiServer, program
from tests.harness.client import Connection, NotSentError
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import BareMember, Kind, wait_until

pytestmark = [pytest.mark.acceptance, pytest.mark.timeout(1200)]

#: From the range that RFC 5737 reserves for documentation.
NODE_ADDRESS = "192.0.2.10"
CLIENT_URL = "https://127.0.0.1:2379"
CLONE_NEWNET = 0x40000000
PROBES = ("startupProbe", "livenessProbe", "readinessProbe")


class StaticPod(BareMember):
    """Runs the container of a pod manifest, with the `etcd` command that etcdpy installs."""

    def __init__(self, manifest: Path, directory: Path) -> None:
        super().__init__(Kind.ETCDPY, directory)
        (self._container,) = yaml.safe_load(manifest.read_text())["spec"]["containers"]

    def arguments(self) -> list[str]:
        name, *flags = self._container["command"]
        return [str(Path(sys.executable).with_name(name)), *flags]

    def probe(self, name: str) -> int:
        """Return the HTTP status that the kubelet would get, or 0 without a response."""
        get = self._container[name]["httpGet"]
        (port,) = [p["containerPort"] for p in self._container["ports"] if p["name"] == get["port"]]
        url = f"{get['scheme'].lower()}://{get['host']}:{port}"
        with suppress(NotSentError, OSError), Connection(url, 15.0) as connection:
            return connection.request("GET", get["path"]).status
        return 0

    def is_ready(self) -> bool:
        return self.probe("startupProbe") == 200


class Kubeadm:
    """Runs phases of `kubeadm init` that write only below one directory."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.pki = directory / "pki"
        self._program = program("kubeadm")
        self._version = self._run("version", "--output=short").strip()

    def phase(self, arguments: str, etcd: dict[str, Any]) -> str:
        """Run a phase with this `etcd` section in the configuration, and return its output."""
        node = {
            "kind": "InitConfiguration",
            "localAPIEndpoint": {"advertiseAddress": NODE_ADDRESS},
            "nodeRegistration": {"name": "node1", "criSocket": f"unix://{self.directory}/no-cri"},
        }
        cluster = {
            "kind": "ClusterConfiguration",
            "kubernetesVersion": self._version,
            "certificatesDir": str(self.pki),
            "etcd": etcd,
        }
        config = self.directory / "kubeadm.yaml"
        documents = [{"apiVersion": "kubeadm.k8s.io/v1beta4", **part} for part in (node, cluster)]
        config.write_text(yaml.safe_dump_all(documents))
        return self._run("init", "phase", *arguments.split(), f"--config={config}")

    def _run(self, *arguments: str) -> str:
        environment = plain_environment(KUBEADM_INIT_DRYRUN_DIR=str(self.directory / "dry-run"))
        return subprocess.check_output(
            [self._program, *arguments], env=environment, stderr=subprocess.STDOUT, text=True
        )


@pytest.fixture
def kubeadm(tmp_path: Path) -> Iterator[Kubeadm]:
    """kubeadm, with the test and its child processes in a new network namespace."""
    installed = Kubeadm(tmp_path)
    libc = ctypes.CDLL(None, use_errno=True)
    with Path("/proc/thread-self/ns/net").open() as original:
        if libc.unshare(CLONE_NEWNET):
            pytest.skip(f"needs a network namespace: {os.strerror(ctypes.get_errno())}")
        try:
            run_or_skip(["ip", "link", "set", "lo", "up"], tmp_path)
            run_or_skip(["ip", "address", "add", f"{NODE_ADDRESS}/32", "dev", "lo"], tmp_path)
            yield installed
        finally:
            assert libc.setns(original.fileno(), CLONE_NEWNET) == 0


def test_the_static_pod_passes_its_probes_and_serves(kubeadm: Kubeadm, tmp_path: Path) -> None:
    local = {"local": {"dataDir": str(tmp_path / "data")}}
    kubeadm.phase("certs all", local)
    kubeadm.phase("etcd local --dry-run", local)
    client = {
        "caFile": str(kubeadm.pki / "etcd" / "ca.crt"),
        "certFile": str(kubeadm.pki / "apiserver-etcd-client.crt"),
        "keyFile": str(kubeadm.pki / "apiserver-etcd-client.key"),
    }
    flags = [f"--etcd-{name.lower()}={path}" for name, path in client.items()]
    with (
        StaticPod(tmp_path / "dry-run" / "etcd.yaml", tmp_path / "pod") as pod,
        ApiServer(tmp_path / "api", [CLIENT_URL], *flags) as server,
    ):

        def preflight() -> str:
            external = {"external": {"endpoints": [CLIENT_URL], **client}}
            return kubeadm.phase("preflight --dry-run --ignore-preflight-errors=all", external)

        assert "ExternalEtcdVersion" in preflight()  # so the check below is really made
        pod.start()
        assert [pod.probe(name) for name in PROBES] == [200, 200, 200]
        assert "ExternalEtcd" not in preflight()

        server.start()
        create = ("create", "configmap", "kept", "--from-literal=key=value")
        assert server.kubectl(*create) == ["configmap/kept created"]
        pod.kill()
        pod.start()
        assert [pod.probe(name) for name in PROBES] == [200, 200, 200]

        def is_kept() -> bool:
            found = server.kubectl("get", "configmaps", "-o", "jsonpath={.items[*].data.key}")
            return found == ["value"]

        wait_until(is_kept, DEADLINE_S, "the API server lists the object after the restart")
        # Consistent lists from the watch cache depend on our version and progress notifications.
        metrics = server.kubectl("get", "--raw", "/metrics")
        assert any(
            line.startswith("apiserver_watch_cache_consistent_read_total")
            and 'fallback="false"' in line
            and 'success="true"' in line
            for line in metrics
        )

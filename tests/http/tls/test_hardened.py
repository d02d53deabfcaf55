"""Mutual TLS works where no memory may be writable and executable, as in our systemd unit."""

import platform
import subprocess

import pytest

from etcdpy.http.tls.libssl import find_libssl
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind
from tests.harness.seccomp import filtered, service_calls
from tests.harness.secure import Files, SecureCluster, SecureMember

pytestmark = pytest.mark.slow


def hardened(command):
    return filtered("only", service_calls(platform.machine()), command)


@pytest.mark.skipif(find_libssl() is None, reason="this Python hides its OpenSSL library")
def test_a_cluster_with_mutual_tls_runs_without_writable_executable_memory(tmp_path, monkeypatch):
    try:
        subprocess.run(hardened(["true"]), check=True, capture_output=True, timeout=DEADLINE_S)
    except OSError, ValueError, subprocess.CalledProcessError:
        pytest.skip("system calls cannot be filtered here")
    arguments = SecureMember.arguments
    monkeypatch.setattr(SecureMember, "arguments", lambda member: hardened(arguments(member)))
    files = Files.make(tmp_path / "files")
    flags = *files.flags(), *files.flags("peer-")
    with SecureCluster(Kind.ETCDPY, tmp_path, 2, *flags, tls=files.context()) as cluster:
        cluster.start().members[0].request("PUT", "/v2/keys/a", {"value": "b"})
        cluster.wait_agreed("/a", "b")

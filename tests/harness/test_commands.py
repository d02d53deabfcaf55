"""A forked command behaves like a real one."""

import os
import signal
import socket
import subprocess

import psutil
import pytest

from tests.harness.commands import ETCDCTL
from tests.harness.deadlines import DEADLINE_S

pytestmark = pytest.mark.soak


def test_a_command_gets_its_variables_and_returns_its_output_and_status():
    variables = os.environ | {"ETCDCTL_API": "2"}
    done = subprocess.run([*ETCDCTL, "--version"], env=variables, capture_output=True, check=True)
    assert b"API version: 2" in done.stdout
    done = subprocess.run([*ETCDCTL, "get"], capture_output=True, check=False)
    assert (done.returncode != 0, done.stdout, done.stderr[:6]) == (True, b"", b"Error:")


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL], ids=lambda one: one.name)
def test_a_signal_for_the_launcher_ends_the_fork(number):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(DEADLINE_S)
        words = [f"--endpoints=127.0.0.1:{silent.getsockname()[1]}", "--dial-timeout=1h"]
        command = [*ETCDCTL, *words, "--command-timeout=1h", "get", "a"]
        with subprocess.Popen(command) as launcher, silent.accept()[0] as connection:
            is_forked = not psutil.Process(launcher.pid).net_connections()
            launcher.send_signal(number)
            connection.settimeout(DEADLINE_S)
            while connection.recv(1024):
                pass
        assert (is_forked, launcher.returncode) == (True, -number)

"""Runs a command in namespaces that act as a separate machine, which stops with that command.

The PID namespace ends with the test, so no daemon is left behind. The user namespace lets root run
programs that reject root, and needs no privileges.
"""

import shutil
from collections.abc import Sequence

import pytest

from tests.harness.process import tied_to_parent


def on_a_machine(command: Sequence[str], user: int) -> list[str]:
    """Return `command`, wrapped to run in new namespaces as the user ID `user`."""
    return tied_to_parent([*_unshared(user), *command])


def on_a_machine_alone(command: Sequence[str]) -> list[str]:
    """Return `command`, wrapped to run with only a private loopback, where all ports are free."""
    if not shutil.which("ip"):
        pytest.skip("needs ip: apt-get install iproute2")
    shell = ["sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    return tied_to_parent([*_unshared(0), "--net", *shell, *command])


def _unshared(user: int) -> list[str]:
    if not shutil.which("unshare"):
        pytest.skip("needs unshare: apt-get install util-linux")
    users = ["--user", f"--map-user={user}", f"--map-group={user}"]
    return ["unshare", *users, "--pid", "--fork", "--kill-child", "--mount-proc"]

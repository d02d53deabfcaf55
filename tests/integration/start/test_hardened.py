"""A member works under the sandboxing of the systemd unit in deploy/."""

import os
import platform
import re
import signal
import subprocess
from pathlib import Path

import pytest

from tests.harness.deadlines import DEADLINE_S, scaled
from tests.harness.process import ROOT, Kind, Member, wait_until
from tests.harness.seccomp import filtered, service_calls

pytestmark = pytest.mark.slow

#: The lines of the unit that `service_calls` emulates.
FILTER = ["@system-service", "~@privileged @resources", "sched_setattr"]
#: What `ProcSubset=pid` and `UMask=0077` do.
CONFINE = 'mount -t proc -o subset=pid proc /proc && umask 0077 && exec "$@"'
METRIC_NAMES = ("resident_memory_bytes", "virtual_memory_bytes", "start_time_seconds", "open_fds")


class HardenedMember(Member):
    """A member under the filter and the restrictions of the unit."""

    def arguments(self) -> list[str]:
        command = filtered("only", service_calls(platform.machine()), super().arguments())
        return confined(command)


def confined(command: list[str]) -> list[str]:
    return ["unshare", "--mount", "sh", "-c", CONFINE, "sh", *command]


def skip_unless_confinable() -> None:
    try:
        harmless = filtered("only", service_calls(platform.machine()), ["true"])
        subprocess.run(confined(harmless), check=True, capture_output=True, timeout=DEADLINE_S)
    except OSError, ValueError, subprocess.CalledProcessError:
        pytest.skip("a test can forbid nothing here")


def test_a_member_works_under_the_hardening_of_the_documented_unit(tmp_path: Path) -> None:
    unit = (ROOT / "deploy/etcdpy.service").read_text()
    assert re.findall("^SystemCallFilter=(.*)$", unit, re.MULTILINE) == FILTER
    # A drop-in that forbids sched_setattr must not kill the member. The filter of the tests does
    # kill, so that no forbidden call goes unnoticed.
    assert "\nSystemCallErrorNumber=EPERM\n" in unit
    for setting in ("ProcSubset=pid", "UMask=0077", "MemoryDenyWriteExecute=yes"):
        assert f"\n{setting}\n" in unit
    skip_unless_confinable()
    with HardenedMember(Kind.ETCDPY, tmp_path) as member:
        member.start()
        assert member.request("PUT", "/v2/keys/a", {"value": "1"}).status == 201
        metrics = member.request("GET", "/metrics").body.decode()
        assert [name for name in METRIC_NAMES if f"\nprocess_{name} " not in metrics] == []
        assert member.stop() == -signal.SIGTERM


@pytest.mark.soak
def test_a_hardened_member_ships_to_s3(tmp_path: Path) -> None:
    """The S3 library must make no system call that the unit forbids."""
    from tests.harness.seaweedfs import SeaweedFS  # the S3 library is slow to import

    skip_unless_confinable()
    with (
        SeaweedFS(tmp_path / "s3") as s3,
        HardenedMember(Kind.ETCDPY, tmp_path, f"--backup-url={s3.url('unit')}") as member,
    ):
        member.start()
        value = os.urandom(100_000).hex()  # compresses to no less than half
        assert member.request("PUT", "/v2/keys/a", {"value": value}).status == 201
        wait_until(
            lambda: s3.received_bytes() > 100_000, scaled(120), f"a backup; see {member.log_path}"
        )
        assert member.stop() == -signal.SIGTERM

"""A server process with a large quota, and the resources that the kernel reports it to use."""

import contextlib
import os
import time
from pathlib import Path

from benchmarks.settling import is_taking_one
from benchmarks.starts import UsualMember
from benchmarks.units import cpu_us
from tests.harness.process import Kind, ServerError

QUOTA = f"--quota-backend-bytes={64 << 30}"
DEADLINE_S = 1800.0
#: An idle server uses less than this share of a CPU, including its responses to the pause probe.
IDLE_CPU_SHARE = 0.25


class Server(UsualMember):
    """A member that founds a cluster, or joins one if `peers` is set."""

    def __init__(self, kind: Kind, directory: Path, *options: str, name: str = "m1") -> None:
        super().__init__(kind, directory, QUOTA, *options, name=name)
        self.peers: list[str] = []  # the other members, as in --initial-cluster

    @property
    def initial_cluster(self) -> str:
        return ",".join([*self.peers, super().initial_cluster])

    def written_bytes(self) -> int:
        """Return the bytes written to files, including those that are still in the page cache."""
        return self._proc_number("io", "write_bytes")

    def resident_bytes(self) -> int:
        """Return the resident memory, including mapped files such as etcd's database."""
        return self._proc_number("status", "VmRSS") * 1024

    def anonymous_bytes(self) -> int:
        """Return the resident memory without mapped files, which the kernel can reclaim."""
        return self._proc_number("status", "RssAnon") * 1024

    def reset_peak(self) -> None:
        """Set the peak resident memory to the current value."""
        Path(f"/proc/{self.pid}/clear_refs").write_text("5")

    def disk_bytes(self) -> int:
        """Return the space allocated to the data directory and to open files without a name."""
        descriptors = list(Path(f"/proc/{self.pid}/fd").iterdir())
        named = [Path(top, name) for top, _, names in os.walk(self.data_dir) for name in names]
        blocks: dict[int, int] = {}  # by inode
        for path in named + descriptors:
            with contextlib.suppress(FileNotFoundError):
                status = path.stat()
                if status.st_nlink == 0 or path.is_relative_to(self.data_dir):
                    blocks[status.st_ino] = status.st_blocks
        return 512 * sum(blocks.values())

    def wait_until_idle(self, quiet_s: float) -> None:
        """Wait until no snapshot is in progress and nothing has been written for `quiet_s`."""
        end_s = time.monotonic() + DEADLINE_S
        while time.monotonic() < end_s:
            before_bytes = self.written_bytes()
            before_us = cpu_us(self)
            time.sleep(quiet_s)
            if not self.is_running:
                raise ServerError(f"{self.name} has exited")
            is_busy = (cpu_us(self) - before_us) / 1e6 > IDLE_CPU_SHARE * quiet_s
            is_writing = self.written_bytes() != before_bytes
            if not (is_busy or is_writing or is_taking_one(self.log_text())):
                return
        raise ServerError(f"{self.name} is not idle after {DEADLINE_S:g} s")

    def _proc_number(self, file: str, name: str) -> int:
        for line in Path(f"/proc/{self.pid}/{file}").read_text().splitlines():
            if line.startswith(f"{name}:"):
                return int(line.split()[1])
        raise ServerError(f"{self.name} has exited")

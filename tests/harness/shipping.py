"""Helpers for members that run with `--backup-url`."""

import secrets
import time
from collections.abc import Sequence
from pathlib import Path

from tests.harness.metrics import metrics
from tests.harness.process import Member, wait_until

#: For `Member.constants`: the least log after which a checkpoint is due.
CHECKPOINT_LOG_BYTES = "etcdpy.server.backup.shipping.checkpoints.LOG_BYTES_MIN"
#: Long enough for the shipper to notice that a checkpoint is due, and to take its snapshot.
CHECKPOINT_START_S = 1.5


def key_flag(directory: Path) -> str:
    """Return `--backup-key-file` with the key in `directory`, which is created on first use."""
    path = directory / "backup.key"
    if not path.exists():
        path.write_text(secrets.token_hex(32))
    return f"--backup-key-file={path}"


def wait_until_shipped(members: Sequence[Member], deadline_s: float) -> None:
    """Wait until everything that these members have applied so far can be restored."""
    applied = max(_values(members, "etcd_server_proposals_applied_total"))
    wait_until(
        lambda: max(_values(members, "etcdpy_backup_index")) >= applied,
        deadline_s,
        f"the backup of entry {applied:.0f}",
    )


def wait_for_checkpoints(members: Sequence[Member], deadline_s: float) -> int:
    """Wait until all uploads have ended, and return the number of checkpoints shipped so far."""
    wait_until_shipped(members, deadline_s)
    busy_s = time.monotonic()

    def is_idle() -> bool:
        nonlocal busy_s
        if any(_values(members, "etcdpy_backup_checkpoint_in_progress")):
            busy_s = time.monotonic()
        return time.monotonic() - busy_s > CHECKPOINT_START_S

    wait_until(is_idle, deadline_s, "the end of a checkpoint's upload")
    return int(sum(_values(members, "etcdpy_backup_checkpoints_total")))


def _values(members: Sequence[Member], metric: str) -> list[float]:
    return [metrics(member.client_url).get((metric, ""), 0) for member in members]

"""Destroys a member's data for `etcdpy.testing` and `etcdpy play`; not part of the public API.

Call `allow_repairs` first. All functions block, and need servers that run in their own threads.
"""

import shutil
from collections.abc import Sequence
from pathlib import Path

from etcdpy.server.embedded import control
from etcdpy.server.embedded.server import Server, slot_of
from etcdpy.store.directory import names
from etcdpy.store.directory.layout import LOG_NAME
from etcdpy.store.wal.record import FILE_HEADER

_GARBAGE = b"damaged"


def allow_repairs(servers: Sequence[Server], promote_after_s: float) -> None:
    """Turn on `auto_repair` without a restart, and lift the daily limit on repairs."""
    for slot in map(slot_of, servers):
        # Settings are read-only, but a running member reads this one anew for each request.
        slot.values["auto_repair"] = vars(slot.config)["auto_repair"] = True
        slot.conditions.promote_after_s = promote_after_s
        if slot.instance is not None and (member := slot.instance.member) is not None:
            slot.conditions.apply_to(member)


def wipe(server: Server) -> None:
    """Kill a member, delete its data directory, and start it again without waiting."""
    control.kill(server)
    shutil.rmtree(server.data_dir)
    server.start(wait=False)


def damage(server: Server) -> None:
    """Kill a member, corrupt its write-ahead log, and start it again without waiting."""
    control.kill(server)
    files = Path(server.data_dir, LOG_NAME).glob("*")
    segments = [path for path in files if names.SEGMENT.fullmatch(path.name)]
    # Damage the newest segment: it holds the vote, which no snapshot can restore.
    # A member that was just wiped has no segments.
    if segments:
        with max(segments).open("r+b") as file:
            file.seek(FILE_HEADER.size)
            file.write(_GARBAGE)
    server.start(wait=False)

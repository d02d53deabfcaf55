"""Tests a follower's access to the backup, so that a fault shows before the member has to ship."""

import asyncio
import logging
import secrets
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from etcdpy.base.loops import sleep
from etcdpy.base.tasks import spawn_restarting
from etcdpy.server.backup import objects
from etcdpy.server.backup.archive import Archive, DamagedObjectError
from etcdpy.server.backup.shipping.resuming import find_tip
from etcdpy.server.backup.shipping.worker import Worker
from etcdpy.server.backup.target import BackupError, MissingObjectError

log = logging.getLogger("etcdpy.backup")

#: The time before the first test, and after a failed one.
RETRY_S: Final = 15.0
#: The time after a successful test. Each test leaves two versions in a versioned bucket.
INTERVAL_S: Final = 300.0
#: A request to S3 fails sooner, but one to a hung network file system never returns.
TIMEOUT_S: Final = 90.0
#: The time in which an entry must appear in the backup. NFS caches a listing for up to a minute.
ARRIVAL_S: Final = 120


class AccessCheck:
    """Lists, reads, writes and removes as a leader would. Use it on the event loop."""

    def __init__(self, archive: Archive, find_timeline: Callable[[], str], *, prunes: bool) -> None:
        """`find_timeline` returns an empty string while this member ships, or there is none."""
        #: None until there is a result, and while the member ships.
        self.is_accessible: bool | None = None
        self.is_behind = False  # whether the target lacked entries that should have arrived
        #: The owner appends the applied index once a second, so the first is up to `ARRIVAL_S` old.
        self.applied = deque([0], maxlen=ARRIVAL_S)
        self._archive = archive
        self._find_timeline = find_timeline
        self._prunes = prunes
        # A member that does not prune may lack the permission to remove, so it writes only once.
        self._name = f"access-check-{secrets.token_hex(8)}"
        self._needs_write = True
        self._worker = Worker("backup-access")
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Start testing in the background."""
        self._task = spawn_restarting(self._run, "the test of the backup target")

    def stop(self) -> None:
        """Stop without waiting for the target."""
        if self._task is not None:
            self._task.cancel()
        self._worker.stop()

    async def _run(self) -> None:
        url = self._archive.target.url
        has_failed = False
        delay_s = RETRY_S
        while True:
            await sleep(delay_s)
            delay_s = RETRY_S
            if not (timeline := self._find_timeline()):
                self.is_accessible = None
                self.is_behind = False
                has_failed = False
                continue
            problem = await self._find_problem(timeline)
            if not problem:
                if self.is_accessible is False:
                    log.info("this member can use the backup at %s again", url)
                self.is_accessible = True
                delay_s = RETRY_S if self.is_behind else INTERVAL_S
            elif has_failed:  # a single failure can be a timeline that is just beginning
                self.is_accessible = False
                log.warning("this member could not continue the backup as the leader: %s", problem)
            has_failed = bool(problem)

    async def _find_problem(self, timeline: str) -> str:
        try:
            async with asyncio.timeout(TIMEOUT_S):
                self.is_behind = await self._worker.run(self._test, timeline, self.applied[0])
        except TimeoutError:
            return f"{self._archive.target.url} does not respond"
        except BackupError as error:
            return str(error)
        return ""

    def _test(self, timeline: str, index: int) -> bool:
        """Return whether the timeline ends before `index`. Blocking. Raises: BackupError."""
        archive = self._archive
        target = self._archive.target
        if checkpoints := archive.list_checkpoints(timeline):
            # A damaged or missing object says nothing about this member's access.
            with suppress(DamagedObjectError, MissingObjectError):
                archive.get_checkpoint(checkpoints[-1])
        elif not target.has_objects(f"{timeline}/{objects.CHUNKS}"):
            raise BackupError(
                f"{target.url} lacks the cluster's timeline {timeline}: check that all members have"
                " the same --backup-url, and that a directory is shared and mounted"
            )
        # Write only after the timeline has been found, so that a bare mount point stays empty.
        if self._needs_write:
            name = f"{timeline}/{self._name}"
            target.put(name, b"This object tests write access, and can be removed.\n")
            if self._prunes:
                target.delete([name])
            self._needs_write = self._prunes
        if not checkpoints or checkpoints[-1].log_index >= index:
            return False
        segment = find_tip(archive, timeline, index).segment
        return segment is None or segment.last < index

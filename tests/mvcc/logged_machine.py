"""Applies commands to a KV state machine on behalf of a user, and keeps them for a replay."""

from random import Random
from typing import Any

from etcdpy.base.levels import V3_ENGINE
from etcdpy.base.machine import EntryPosition, Progress
from etcdpy.mvcc.command import USERS, Command
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.pb.base import V3Request
from etcdpy.pb.errors import V3Error
from tests.mvcc.disk import MemoryDisk


class LoggedMachine:
    """A KV state machine, and the log of the commands that it has applied."""

    def __init__(self) -> None:
        self.keys = KVStateMachine()
        self.log: list[bytes] = []
        self._disk = MemoryDisk(Random(1))
        self._restore_count = 0

    def apply(self, command: Command) -> Any:
        """Apply a command, and return its result or the kind of its error."""
        self.log.append(command.encode())
        return self.replay(self.log[-1], len(self.log))

    def replay(self, data: bytes, index: int) -> Any:
        command = self.keys.decode(data)
        result = Progress.UNFINISHED
        assert command.encode() == data
        try:
            while isinstance(result, Progress):
                result = self.keys.apply(command, EntryPosition(index, 1, 3))
        except V3Error as error:
            return error.kind
        return result

    def do(self, request: V3Request, user: bytes = b"", kind: int = USERS) -> Any:
        return self.apply(Command(kind, request, user=user))

    def restore(self) -> None:
        """Restart from a snapshot, alternating between the two formats."""
        self._restore_count += 1
        self._disk.restart(self.keys, V3_ENGINE - self._restore_count % 2)

"""The format of a normal log entry: an envelope followed by one state machine's command.

The envelope holds the proposer (its member ID and a random boot number), the proposal's counter and
the state machine's number. This is a disk format. Entries from peers are validated before they
reach the log, because every member must then apply them, now and after each restart.
"""

import struct
from collections.abc import Iterable, Mapping
from typing import Any, Final

from etcdpy.base.machine import Commands
from etcdpy.consensus.messages import Entry, EntryKind

ORIGIN = struct.Struct(">QQ")  # member id, boot number
HEADER = struct.Struct(">16sQB")  # origin, counter, machine
HEADER_BYTES: Final = HEADER.size

#: The state machines by the number that identifies them in entries.
MachineTable = Mapping[int, Commands[Any]]


def table_of(machines: Iterable[Commands[Any]]) -> MachineTable:
    """Index `machines` by their numbers, which must be unique."""
    table: dict[int, Commands[Any]] = {}
    for machine in machines:
        assert machine.number not in table
        table[machine.number] = machine
    return table


def machine_of(entry: Entry) -> int | None:
    """Return the number of the state machine whose command an entry holds, if it holds one."""
    is_command = entry.kind == EntryKind.NORMAL and len(entry.data) >= HEADER_BYTES
    return entry.data[HEADER_BYTES - 1] if is_command else None


def read(table: MachineTable, data: bytes) -> tuple[Commands[Any], Any]:
    """Decode an entry into its state machine and command.

    Raises: ValueError if the entry is malformed or comes from a newer release.
    """
    if len(data) < HEADER_BYTES:
        raise ValueError("the entry header is truncated")
    number = data[HEADER_BYTES - 1]  # the header's last byte is the state machine's number
    machine = table.get(number)
    if machine is None:
        raise ValueError(f"unknown state machine {number}")
    return machine, machine.decode(data[HEADER_BYTES:])


def check(table: MachineTable, data: bytes) -> tuple[Commands[Any], Any] | None:
    """Validate and `read` the data of an entry from a peer. A new leader's empty entry gives None.

    Raises: ValueError if the entry cannot be applied, or if no correct member would propose it.
    """
    if not data:
        return None
    decoded = read(table, data)
    machine, command = decoded
    machine.check(command)
    return decoded

"""Reads the `stat` file of a process or a thread in Linux's /proc.

Source: proc_pid_stat(5).
"""

from typing import NamedTuple


class ProcessStat(NamedTuple):
    """The fields that we use."""

    name: bytes
    state: bytes  # one letter, such as `Z` for a zombie
    parent_id: int
    foreground_group_id: int  # of the controlling terminal
    threads_count: int
    start_ticks: int  # since the machine booted
    virtual_bytes: int
    resident_pages: int


def read_stat(directory: str) -> ProcessStat | None:
    """Read a directory such as /proc/self. Return None if there is no such process."""
    try:
        with open(f"{directory}/stat", "rb") as file:
            line = file.read()
    except OSError:
        return None
    # The line is `PID (NAME) FIELDS`, and the name may contain spaces and brackets.
    _, _, after_id = line.partition(b"(")
    name, _, after_name = after_id.rpartition(b")")
    fields = after_name.split()
    if not fields:
        return None
    return ProcessStat(
        name=name,
        state=fields[0],
        parent_id=int(fields[1]),
        foreground_group_id=int(fields[5]),
        threads_count=int(fields[17]),
        start_ticks=int(fields[19]),
        virtual_bytes=int(fields[20]),
        resident_pages=int(fields[21]),
    )

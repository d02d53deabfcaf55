"""Runs a command under a system call filter: `seccomp.py MODE NUMBERS COMMAND`.

In mode `only`, any call outside NUMBERS kills the process and no memory can become executable, as
in a hardened systemd unit. In mode `refuse`, the calls in NUMBERS fail. This is a separate program
because a filter cannot be removed.
"""

import ctypes
import os
import struct
import sys
from collections.abc import Iterator
from pathlib import Path

PR_SET_SECCOMP = 22
SECCOMP_MODE_FILTER = 2
PR_SET_NO_NEW_PRIVS = 38
PR_SET_MDWE = 65
ALLOW = 0x7FFF_0000
KILL = 0x8000_0000
REFUSE = 0x0005_0001
_LOAD_NUMBER = 0x20
_JUMP_IF_EQUAL = 0x15
_RETURN = 0x06


def service_calls(machine: str) -> str:
    """Return the system call numbers that a hardened service may use. Raises: ValueError."""
    column = ["", "x86_64", "aarch64"].index(machine)
    table = Path(__file__).with_name("service_calls.txt").read_text().splitlines()
    rows = (line.split() for line in table if not line.startswith("#"))
    return ",".join(row[column] for row in rows if row[column] != "-")


def filtered(mode: str, numbers: str, command: list[str]) -> list[str]:
    """Return `command` run through this program."""
    return [sys.executable, "-I", "-S", __file__, mode, numbers, *command]


def _program(numbers: list[int], for_these: int, for_others: int) -> Iterator[bytes]:
    yield struct.pack("=HBBI", _LOAD_NUMBER, 0, 0, 0)
    for number in numbers:
        yield struct.pack("=HBBI", _JUMP_IF_EQUAL, 0, 1, number)
        yield struct.pack("=HBBI", _RETURN, 0, 0, for_these)
    yield struct.pack("=HBBI", _RETURN, 0, 0, for_others)


def main() -> None:
    """Install the filter and execute the command; exit with 1 if that is not possible."""
    mode, words, *command = sys.argv[1:]
    actions = (ALLOW, KILL) if mode == "only" else (REFUSE, ALLOW)
    program = list(_program([int(word) for word in words.split(",")], *actions))
    instructions = ctypes.create_string_buffer(b"".join(program))
    described = struct.pack("@HP", len(program), ctypes.addressof(instructions))
    control = ctypes.CDLL(None).prctl
    if mode == "only":
        control(PR_SET_MDWE, 1, 0, 0, 0)  # since Linux 6.3
    if control(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) or control(
        PR_SET_SECCOMP, SECCOMP_MODE_FILTER, described, 0, 0
    ):
        sys.exit(1)
    os.execvp(command[0], command)


if __name__ == "__main__":
    main()

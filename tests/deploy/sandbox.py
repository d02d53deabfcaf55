"""Runs a command under the unit's restrictions on system call arguments: `sandbox.py COMMAND`.

`tests/harness/seccomp.py` adds the list of allowed calls. This is a separate program because a
filter cannot be removed. Source: systemd.exec(5).
"""

import ctypes
import errno
import os
import platform
import struct
import sys
from pathlib import Path

_LOAD = 0x20
_IF_EQUAL = 0x15
_IF_ANY_BIT = 0x45
_AND = 0x54
_RETURN = 0x06
_ALLOW = 0x7FFF_0000
_ERRNO = 0x0005_0000
_FAMILIES = (1, 2, 10)  # AF_UNIX, AF_INET, AF_INET6
_WRITE_EXECUTE = 6
_EXECUTE = 4
_SET_ID = 0o6000
_NAMESPACES = 0x7E02_0000
#: A call, the position of an argument, and the bits that it must not have.
_FORBIDDEN_BITS = (
    ("mprotect", 2, _EXECUTE),
    ("clone", 0, _NAMESPACES),
    ("unshare", 0, _NAMESPACES),
    ("chmod", 1, _SET_ID),
    ("fchmod", 1, _SET_ID),
    ("fchmodat", 2, _SET_ID),
    ("sched_setscheduler", 1, 3),  # SCHED_FIFO and SCHED_RR
    ("personality", 0, 0xFFFF_FFFF),
)


def _step(code: int, value: int, if_true: int = 0, if_false: int = 0) -> bytes:
    return struct.pack("=HBBI", code, if_true, if_false, value)


def _rule(name: str, argument: int, tests: list[bytes], error: int = errno.EPERM) -> list[bytes]:
    """Fail the call `name` unless `tests` jump over the step that follows them."""
    column = ["", "x86_64", "aarch64"].index(platform.machine())
    table = (Path(__file__).parents[1] / "harness/service_calls.txt").read_text().splitlines()
    numbers = [row[column] for row in map(str.split, table) if row[:1] == [name]]
    if numbers in ([], ["-"]):
        return []
    body = [_step(_LOAD, 16 + 8 * argument), *tests, _step(_RETURN, _ERRNO | error)]
    return [_step(_LOAD, 0), _step(_IF_EQUAL, int(numbers[0]), 0, len(body)), *body]


def main() -> None:
    families = [_step(_IF_EQUAL, one, len(_FAMILIES) - at) for at, one in enumerate(_FAMILIES)]
    steps = _rule("socket", 0, families, errno.EAFNOSUPPORT)
    steps += _rule("mmap", 2, [_step(_AND, _WRITE_EXECUTE), _step(_IF_EQUAL, _WRITE_EXECUTE, 0, 1)])
    steps += _rule("clone3", 0, [], errno.ENOSYS)  # a filter cannot see its flags
    for name, argument, bits in _FORBIDDEN_BITS:
        steps += _rule(name, argument, [_step(_IF_ANY_BIT, bits, 0, 1)])
    steps.append(_step(_RETURN, _ALLOW))
    code = ctypes.create_string_buffer(b"".join(steps))
    program = struct.pack("@HP", len(steps), ctypes.addressof(code))
    if ctypes.CDLL(None).prctl(22, 2, program, 0, 0):  # PR_SET_SECCOMP, SECCOMP_MODE_FILTER
        sys.exit("cannot install the filter")
    os.execvp(sys.argv[1], sys.argv[1:])


if __name__ == "__main__":
    main()

"""Stands in for `python -m MODULE ARGUMENTS`, which a template runs: see `commands`.

It starts in a few milliseconds, so it imports only built-in modules.
"""

import _signal
import _socket
import marshal
import os
import sys

#: Python or a library reads the variables with these names as it starts.
_READ_EARLY = ("PYTHON", "SSL_", "LD_", "LC_", "LANG", "TZ")
_FORWARDED = (_signal.SIGINT, _signal.SIGTERM, _signal.SIGHUP)
#: The ID of a process, in whose mount, network and PID namespaces the command runs. It needs root.
ENTER = "ETCDPY_TEST_ENTER"
#: The path of a script that starts the command, and runs in place of the module.
SCRIPT = "ETCDPY_TEST_SCRIPT"


def address_of(module: str, pid: int) -> str:
    return f"\0etcdpy-tests/{module}/{pid}"


def find_early_variables() -> list[tuple[str, str]]:
    """Return the variables that a command must share with its template."""
    return sorted(one for one in os.environ.items() if one[0].startswith(_READ_EARLY))


def find_context() -> list[object]:
    """Return what a fork inherits from the template, and must therefore be equal."""
    return [find_early_variables(), os.getuid(), os.readlink("/proc/self/ns/mnt"), sys.executable]


def _connect(module: str) -> _socket.socket | None:
    """Return a connection to the template of the closest ancestor that has one."""
    channel = _socket.socket(_socket.AF_UNIX, _socket.SOCK_SEQPACKET)
    pid = os.getppid()
    while pid:
        if not channel.connect_ex(address_of(module, pid)):
            return channel
        with open(f"/proc/{pid}/stat", "rb") as file:
            pid = int(file.read().rpartition(b")")[2].split()[1])
    return None


def _run_forked(module: str, arguments: list[str]) -> None:
    """Return only if the template cannot run the command. Raises: OSError."""
    if any(map(os.isatty, range(3))) or (channel := _connect(module)) is None:
        return
    umask = os.umask(0)
    os.umask(umask)
    ignored = [one for one in _FORWARDED if _signal.getsignal(one) == _signal.SIG_IGN]
    inherited = (dict(os.environ), os.getcwd(), umask, ignored)
    request = marshal.dumps((find_context(), arguments, *inherited))
    streams = b"".join(number.to_bytes(4, sys.byteorder) for number in range(3))
    channel.sendmsg([request], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, streams)])
    if not (pid := int(channel.recv(32))):
        return
    for number in _FORWARDED:
        _signal.signal(number, lambda received, _: os.kill(pid, received))
    for number in range(3):  # the other end of a pipe must notice when the command closes it
        os.close(number)
    code = int(channel.recv(32))
    if code < 0:
        if -code != _signal.SIGKILL:
            _signal.signal(-code, _signal.SIG_DFL)
        os.kill(os.getpid(), -code)
    os._exit(code)


def _run_directly(module: str, arguments: list[str]) -> None:
    program = [os.environ[SCRIPT]] if SCRIPT in os.environ else ["-m", module]
    command = [sys.executable, *program, *arguments]
    if ENTER in os.environ:
        command = ["nsenter", f"-t{os.environ[ENTER]}", "-m", "-n", "-p", "-w", *command]
    os.execvp(command[0], command)


if __name__ == "__main__":
    try:
        for _number in range(3):
            os.fstat(_number)
    except OSError:
        pass
    else:
        _run_forked(sys.argv[1], sys.argv[2:])
    _run_directly(sys.argv[1], sys.argv[2:])

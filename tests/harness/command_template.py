"""Imports a command once and forks for each launcher. The arguments are MODULE PARENT SOCKET.

Each command has a supervisor, which reports its exit status, and kills it if the launcher dies.
"""

import fcntl
import gc
import marshal
import os
import runpy
import signal
import socket
import sys
from contextlib import suppress
from importlib import import_module
from select import select

from tests.harness.child import tie
from tests.harness.command_launcher import ENTER, SCRIPT, find_context

REQUEST_BYTES_MAX = 1 << 18
#: Imported late, like the commands, since it loads a part of them.
_PATIENCE = "tests.harness.patient_etcdctl"
PRELOADED = {
    "etcdpy.cli.etcdctl": ("etcdpy.cli.etcdctl.etcdctl", "etcdpy.cli.etcdctl.v2.etcdctl"),
    "etcdpy": (
        "etcdpy.cli.main",
        "etcdpy.cli.restore.log_command",
        "etcdpy.cli.init.install",
        "etcdpy.cli.init.restart",
    ),
}


def serve(module: str, listener: socket.socket) -> socket.socket:
    """Return only in a new supervisor, with the connection of its launcher."""
    signal.signal(signal.SIGCHLD, _reap)
    while True:
        channel, _ = listener.accept()
        if PRELOADED[module][0] not in sys.modules:
            for name in (*PRELOADED[module], _PATIENCE):
                import_module(name)
            gc.freeze()
        if not os.fork():
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            listener.close()
            return channel
        channel.close()


def _reap(*_: object) -> None:
    with suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass


def _enter_namespaces(pid: str) -> None:
    for name in ("net", "pid", "mnt"):  # the last one may have another /proc
        with open(f"/proc/{pid}/ns/{name}", "rb") as namespace:
            os.setns(namespace)


def supervise(channel: socket.socket) -> None:
    """Return only in the command's process, which has what it would inherit from the launcher."""
    request, streams, _, _ = socket.recv_fds(channel, REQUEST_BYTES_MAX, 3)
    context, arguments, variables, directory, umask, ignored = marshal.loads(request)
    if context != find_context():
        channel.send(b"0")
        os._exit(0)
    supervisor = os.getpid()
    if ENTER in variables:
        _enter_namespaces(variables[ENTER])
    if pid := os.fork():
        for stream in streams:
            os.close(stream)
        # The launcher's exit sends SIGIO. So can its request, if the machine is busy.
        signal.signal(signal.SIGIO, lambda *_: select([channel], [], [], 0)[0] and os._exit(0))
        fcntl.fcntl(channel, fcntl.F_SETOWN, supervisor)
        fcntl.fcntl(channel, fcntl.F_SETFL, os.O_ASYNC)
        with suppress(OSError):
            channel.send(b"%d" % pid)
            channel.send(b"%d" % os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
        os._exit(0)
    tie(os.getppid() and supervisor)  # a parent in another PID namespace has the ID 0
    channel.close()
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    for number, name in enumerate(("stdin", "stdout", "stderr")):  # they remember their files
        old = getattr(sys, name)
        mode = "rww"[number]
        buffering = (-1, -1, 1)[number]
        new = os.fdopen(number, mode, buffering, old.encoding, old.errors, closefd=False)
        setattr(sys, name, new)
        setattr(sys, f"__{name}__", new)
    os.chdir(directory)
    os.umask(umask)
    for number in ignored:
        signal.signal(number, signal.SIG_IGN)
    os.environ.clear()
    os.environ.update(variables)
    sys.argv[1:] = arguments


def main() -> None:
    module, parent, descriptor = sys.argv[1:]
    tie(int(parent))
    signal.signal(signal.SIGINT, signal.default_int_handler)
    supervise(serve(module, socket.socket(fileno=int(descriptor))))
    with import_module(_PATIENCE).long_defaults():
        if SCRIPT in os.environ:
            runpy.run_path(os.environ[SCRIPT], run_name="__main__")
        else:
            runpy.run_module(module, run_name="__main__", alter_sys=True)

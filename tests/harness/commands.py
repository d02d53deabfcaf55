"""Command lines of `etcdctl` and `etcdpy` that fork a template, which saves their imports.

Use `ETCDCTL` and `ETCDPY` wherever a test only needs a command's output, exit status and reaction
to SIGINT or SIGTERM. A test of imports, start-up, memory or process groups needs the real command.
Outside a test run, these command lines start the real one too.
"""

import os
import socket
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from tests.harness import command_launcher, templates

_MODULES = ("etcdpy.cli.etcdctl", "etcdpy")
# PYTHONPATH must stay as the launchers see it, and decide where etcdpy is imported from.
_START = (
    f"import sys; sys.path.append({str(templates.ROOT)!r});"
    "from tests.harness.command_template import main; main()"
)
ETCDCTL, ETCDPY = (
    (sys.executable, "-I", "-S", command_launcher.__file__, module) for module in _MODULES
)


@contextmanager
def serving() -> Iterator[None]:
    """Serve the commands of this process and its descendants. A template loads when it is used."""
    processes = []
    for module in _MODULES:
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
            listener.bind(command_launcher.address_of(module, os.getpid()))
            listener.listen()
            words = ["-c", _START, module, str(os.getpid()), str(listener.fileno())]
            processes.append(templates.spawn(words, pass_fds=[listener.fileno()]))
    yield
    for process in processes:
        process.kill()
        process.wait()

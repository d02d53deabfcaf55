"""Imports etcdpy once and forks a member per request: `template_process.py PARENT SOCKET`.

`templates` sends the requests. Each member is forked by an intermediate process that exits at once.
PARENT adopts the orphan, and can then wait for it and kill it like a child of its own.
"""

import ctypes
import gc
import json
import os
import socket
import sys
import time
from importlib import import_module
from typing import Any

from tests.harness import cheap_hashes, clock
from tests.harness.child import tie

REQUEST_BYTES_MAX = 1 << 17
_ADOPTION_POLL_S = 0.0005
CLONE_NEWNS = 0x20000
MS_BIND = 1 << 12
MS_REC = 1 << 14
MS_PRIVATE = 1 << 18


def main() -> None:
    """Fork for each request. Return only in the new member process, which runs the command."""
    parent = int(sys.argv[1])
    channel = socket.socket(fileno=int(sys.argv[2]))
    tie(parent)
    clock.install()
    _load()
    gc.collect()
    gc.freeze()  # a collection would touch the shared pages and copy them into each member
    while True:
        request, descriptors, _, _ = socket.recv_fds(channel, REQUEST_BYTES_MAX, 1)
        if not request:
            sys.exit()
        (log,) = descriptors
        between = os.fork()
        if not between:
            break
        os.waitpid(between, 0)
        os.close(log)
    between = os.getpid()
    if os.fork():
        os._exit(0)
    while os.getppid() == between:
        time.sleep(_ADOPTION_POLL_S)
    _apply_request(json.loads(request), parent, log)
    channel.send(str(os.getpid()).encode())
    channel.close()


def _load() -> None:
    """Import what every member needs, from this release or an earlier one."""
    for name in ("etcdpy.cli.main" if _has("cli/main") else "etcdpy.cli", "aiohttp.web"):
        import_module(name)
    import_module("dns.asyncresolver")
    for path in filter(_has, ("server/member/preload", "run/preload")):
        import_module("etcdpy." + path.replace("/", ".")).load()


def _has(path: str) -> bool:
    """Check the files, because an editable installation would supply a missing module."""
    return os.path.exists(f"{import_module('etcdpy').__path__[0]}/{path}.py")


def _apply_request(request: dict[str, Any], parent: int, log: int) -> None:
    """Set up what a process normally inherits from the one that starts it."""
    tie(parent, *request["limits"])
    os.setsid()
    if request.get("resolv_conf"):
        _use_resolv_conf(request["resolv_conf"])
    os.chdir(request["directory"])
    null = os.open(os.devnull, os.O_RDONLY)
    for source, number in ((null, 0), (log, 1), (log, 2)):
        os.dup2(source, number)
    os.close(null)
    os.close(log)
    os.environ.clear()
    os.environ.update(request["environment"])
    sys.orig_argv = request["command"]
    sys.argv = ["etcdpy", *request["flags"]]
    cheap_hashes.install(is_cheap=request["has_cheap_hashes"])
    if request["clock"]:
        clock.follow(request["clock"])
    for name, value in request["constants"].items():
        _override(name, value)


def _override(name: str, value: int) -> None:
    """Set the constant `module.NAME`, also in the modules that have imported it."""
    module_name, _, constant = name.rpartition(".")
    if not _has("cli/main"):  # an earlier release keeps the module in another package
        ending = "." + module_name.rpartition(".")[2]
        module_name = next(
            name
            for name, module in sys.modules.items()
            if name.startswith("etcdpy.") and name.endswith(ending) and constant in vars(module)
        )
    original = getattr(import_module(module_name), constant)
    for loaded_name, module in list(sys.modules.items()):
        if loaded_name.startswith("etcdpy.") and vars(module).get(constant) is original:
            setattr(module, constant, value)


def _use_resolv_conf(resolv_conf: str) -> None:
    """Replace `/etc/resolv.conf` for this process, as `NameServer.private` does."""
    libc = ctypes.CDLL(None, use_errno=True)
    for failed in (
        libc.unshare(CLONE_NEWNS),
        libc.mount(b"none", b"/", None, MS_REC | MS_PRIVATE, None),
        libc.mount(resolv_conf.encode(), b"/etc/resolv.conf", None, MS_BIND, None),
    ):
        assert not failed, os.strerror(ctypes.get_errno())


if __name__ == "__main__":
    main()
    sys.exit(import_module("etcdpy.__main__").main())

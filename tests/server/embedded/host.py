"""A host program that checks that its embedded members leave the process as it was.

It runs in its own interpreter, because pytest changes much of that state itself.
"""

import asyncio
import gc
import logging
import os
import random
import resource
import signal
import sys
import threading

import psutil

import etcdpy
from etcdpy.server.embedded import control
from tests.server.embedded.helpers import get, member_of, put, request, until


def read_state() -> dict[str, object]:
    umask = os.umask(0o22)
    os.umask(umask)
    root = logging.getLogger()
    return {
        "signals": [signal.getsignal(number) for number in signal.valid_signals()],
        "logging": (root.level, root.handlers[:], logging.getLogger("etcdpy").level),
        "level names": logging.getLevelNamesMapping(),
        "gc": (gc.isenabled(), gc.get_threshold(), gc.get_freeze_count(), gc.callbacks[:]),
        "switch interval": sys.getswitchinterval(),
        "hooks": (sys.excepthook, threading.excepthook, sys.stdout, sys.stderr),
        "limits": resource.getrlimit(resource.RLIMIT_NOFILE),
        "process": (umask, os.getcwd(), dict(os.environ), psutil.Process().cmdline()),
        "random": random.getstate(),
    }


def main() -> None:
    gc.disable()
    resource.setrlimit(resource.RLIMIT_NOFILE, (256, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    calls: list[object] = []
    gc.callbacks.append(lambda *arguments: calls.append(arguments))
    for name in ("set_event_loop_policy", "set_event_loop"):
        setattr(asyncio, name, calls.append)
    before = read_state()
    with etcdpy.Cluster(
        snapshot_count=5, snapshot_catchup_entries=1, unsafe_no_fsync=True
    ) as cluster:
        leader, _, lagging = sorted(cluster.servers, key=lambda s: not control.status(s).is_leader)
        lagging.stop()
        storage = member_of(leader).replica.storage
        behind = control.status(leader).applied
        until(lambda: put(leader, "a") and storage.snapshot_meta().index > behind + 30)
        lagging.start()
        until(
            lambda: any(
                p.counters.snapshots_received for p in member_of(lagging).replica.transport.peers
            )
        )
        control.restart(lagging)
        assert get(lagging, "a") == "1"
        request(leader.client_url, "PUT", "/config/local/log", '{"Level": "DEBUG"}')
        assert request(leader.client_url, "GET", "/debug/vars")["cmdline"] == ["etcdpy"]
        during = read_state()
    for state in (during, read_state()):
        assert state == before, [name for name in state if state[name] != before[name]]
    assert not calls
    # Neither of these is stopped.
    etcdpy.Server(unsafe_no_fsync=True).start()
    loop = asyncio.new_event_loop()
    loop.run_until_complete(etcdpy.Server(unsafe_no_fsync=True).astart())

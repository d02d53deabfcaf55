"""Runs a server without garbage collection, and reports the garbage that it accumulates.

`python -m tests.harness.garbage_census PORT FLAGS...` runs etcdpy. The first connection to PORT
stops the collector and excludes all existing objects. Each later one receives, as JSON by type, the
new objects in reference cycles and the live objects that belong to requests.
"""

import gc
import json
import socket
import sys
import threading
import weakref
from collections import Counter
from functools import partial
from importlib import import_module
from types import AsyncGeneratorType, CoroutineType, FrameType, GeneratorType

from etcdpy.server.member import preload

#: The types whose instances should not outlive a request or a client connection.
PER_REQUEST = frozenset(
    {
        "etcdpy.http.http1.connection.Connection",
        "etcdpy.http.exchange.Exchange",
        "etcdpy.http.grpc.calls.Call",
        "etcdpy.http.grpc.client_call.ClientCall",
        "etcdpy.http.grpc.connection.Connection",
        "etcdpy.mvcc.watch.groups.Watcher",
        "etcdpy.server.proxy.grpc.shared_watches.Watcher",
        "etcdpy.tree.watch.Watcher",
    }
)


def _name_of(thing: object) -> str:
    if isinstance(thing, FrameType):
        return f"frame of {thing.f_code.co_qualname}"
    return f"{type(thing).__module__}.{type(thing).__qualname__}"


def _count() -> dict[str, Counter[str]]:
    garbage = Counter[str]()
    collector = threading.get_ident()

    is_collecting = False

    def note(name: str, _reference: object) -> None:
        if is_collecting and threading.get_ident() == collector:
            garbage[f"suspended {name}"] += 1

    # The collector closes a suspended generator, which frees its cycle before that can be saved.
    references = [
        weakref.ref(thing, partial(note, thing.__qualname__))
        for thing in gc.get_objects()
        if isinstance(thing, GeneratorType | CoroutineType | AsyncGeneratorType)
    ]
    is_collecting = True
    gc.set_debug(gc.DEBUG_SAVEALL)
    gc.collect()
    gc.set_debug(0)
    references.clear()
    garbage.update(map(_name_of, gc.garbage))
    gc.garbage.clear()
    gc.collect()
    live = Counter(name for name in map(_name_of, gc.get_objects()) if name in PER_REQUEST)
    return {"garbage": garbage, "live": live}


def _serve(listener: socket.socket) -> None:
    with listener.accept()[0] as first:
        preload.load("aiohttp.web")  # importing a module leaves garbage
        gc.disable()
        gc.collect()
        gc.freeze()
        # The server must neither start the collector again nor hide its garbage.
        vars(gc).update(enable=lambda: None, freeze=lambda: None)
        first.sendall(b"{}")
    while True:
        with listener.accept()[0] as client:
            client.sendall(json.dumps(_count()).encode())


if __name__ == "__main__":
    _listener = socket.create_server(("127.0.0.1", int(sys.argv.pop(1))))
    threading.Thread(target=_serve, args=(_listener,), daemon=True).start()
    sys.exit(import_module("etcdpy.__main__").main())

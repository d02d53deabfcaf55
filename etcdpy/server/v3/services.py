"""The table of all v3 methods by gRPC path.

The gRPC server rejects any other path as an unknown method or service.
"""

import secrets
from collections.abc import Callable, Mapping
from time import perf_counter
from typing import NamedTuple

from etcdpy.base.loop_protocol import Loop
from etcdpy.http.grpc.methods import Method
from etcdpy.http.overload.response_memory import ResponseMemory
from etcdpy.server.v3.auth.service import auth_methods
from etcdpy.server.v3.auto_compaction import start_compactor
from etcdpy.server.v3.backend import Backend
from etcdpy.server.v3.cluster import cluster_methods
from etcdpy.server.v3.context import ServiceContext
from etcdpy.server.v3.guard import guard
from etcdpy.server.v3.kv import kv_methods
from etcdpy.server.v3.lease.leader_queries import LeaderQueries
from etcdpy.server.v3.lease.lessor import Lessor
from etcdpy.server.v3.lease.service import lease_methods
from etcdpy.server.v3.maintenance.service import maintenance_methods
from etcdpy.server.v3.quota_alarm import QuotaAlarm, start_disarming
from etcdpy.server.v3.require_leader import LeaderMonitor
from etcdpy.server.v3.scheduler import Scheduler
from etcdpy.server.v3.watch.dispatcher import Dispatcher, Schedulers
from etcdpy.server.v3.watch.memory import WatchMemory
from etcdpy.server.v3.watch.service import WatchMethod


class Queues(NamedTuple):
    """The owners of the services' queues, for monitoring, and of the open watches."""

    context: ServiceContext
    dispatcher: Dispatcher
    watch_memory: WatchMemory
    watches: WatchMethod


def methods_of(
    backend: Backend,
    loop: Loop,
    clock: Callable[[], float] = perf_counter,
    *,
    on_queues: Callable[[Queues], None] | None = None,
    lessor: Lessor | None = None,
    leader_monitor: LeaderMonitor | None = None,
    memory: ResponseMemory | None = None,
    others: Mapping[bytes, Method] | None = None,
) -> dict[bytes, Method]:
    """Return the methods of all services by gRPC path.

    The schedulers use `clock` to measure how long their jobs run. `lessor`, `leader_monitor` and
    `memory` are created here unless the caller needs them too. `others` are etcdpy's own methods,
    which get the same guards.
    """
    memory = memory or ResponseMemory(loop)
    context = ServiceContext(backend, Scheduler(loop.call_soon, clock), memory)
    schedulers = Schedulers(Scheduler(loop.call_soon, clock), Scheduler(loop.call_soon, clock))
    dispatcher = Dispatcher(backend.kv_machine, schedulers, loop)
    leader_monitor = leader_monitor or LeaderMonitor(backend, loop)
    lessor = lessor or Lessor(backend, loop)
    queries = LeaderQueries(backend, lessor, loop, boot=secrets.randbits(63))
    watch = WatchMethod(context, dispatcher, leader_monitor, loop)
    if on_queues is not None:
        on_queues(Queues(context, dispatcher, watch.memory, watch))
    start_compactor(backend, loop)
    backend.size.on_applied = QuotaAlarm(backend).check
    start_disarming(backend, loop)
    context.held_history.start()
    methods = {
        **kv_methods(context),
        b"/etcdserverpb.Watch/Watch": watch,
        **lease_methods(context, lessor, queries, leader_monitor),
        **cluster_methods(context, queries),
        **auth_methods(context),
        **maintenance_methods(context),
        **(others or {}),
    }
    return {path: guard(context, path, method) for path, method in methods.items()}

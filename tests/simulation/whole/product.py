"""Loads etcdpy into the simulated system. Nothing else in this package changes it."""

import asyncio
import logging
import pkgutil
from contextlib import closing, contextmanager, suppress
from importlib import import_module

from tests.simulation.whole.system import disks
from tests.simulation.whole.system.bucket import BUCKET
from tests.simulation.whole.system.kernel import KERNEL, current_process

#: Shorter than the product's, so that a scenario takes a minute or two of virtual time.
PROMOTE_AFTER_S = 3
EVICT_AFTER_S = 40
#: What each member reports, in place of the memory of the real process.
RESIDENT_BYTES = 1 << 20
_stamp_observers = []


class _Handler(logging.Handler):
    """Gives each log line to the process that wrote it."""

    def emit(self, record):
        if KERNEL.thread is not None:
            current_process().write(f"{record.levelname[0]} {self.format(record)}\n")


def load() -> None:
    """Import every module, so that no run depends on which ones an earlier one has imported."""
    import etcdpy

    # The sizes of messages must not depend on where the checkout is.
    import_module("etcdpy.base.manual").MANUAL = "/opt/etcdpy/docs"
    for module in pkgutil.walk_packages(etcdpy.__path__, "etcdpy."):
        if not module.name.endswith("__main__"):
            with suppress(ImportError):  # of an extra
                import_module(module.name)
    import_module("etcdpy.server.member.preload").load("aiohttp.web")
    _detach_from_real_process()
    _shorten_limits()
    _observe_stamps()


def run(arguments: list[str]) -> int:
    """Run the `etcdpy` command in the current simulated process."""
    return import_module("etcdpy.cli.main").main(arguments)


def create_old_member(age, **settings) -> int:
    """Create the data directory of a founder, in the current simulated process."""
    from etcdpy.server.bootstrap.initial_cluster import plan_bootstrap
    from etcdpy.server.settings.config import Config
    from etcdpy.store.directory.datadir import DataDir
    from etcdpy.store.disk.files import OsFiles
    from tests.simulation.old_store import create_old_store
    from tests.simulation.whole.system.install import Loop

    config = Config(**settings)
    with asyncio.Runner(loop_factory=Loop) as runner:
        cluster = runner.run(plan_bootstrap(config))
    with closing(DataDir.open(OsFiles(), config.data_dir, is_for_restore=True)) as data_dir:
        create_old_store(data_dir, cluster, age)
    return 0


async def resize(client_url: str, size: int, member_ids: list[str], token: str = "") -> bool:
    """Make the call of `etcdctl cluster resize`, which the JSON gateway lacks."""
    from etcdpy.base.api_warnings import RESIZE_PATH
    from etcdpy.http.grpc.client import Client
    from etcdpy.pb.messages.api_status import ResizeRequest

    client = Client(client_url)
    request = ResizeRequest(size=size, remove=member_ids)
    metadata = [(b"token", token.encode())] if token else []
    result = await client.call(RESIZE_PATH, request.encode(), metadata=metadata, timeout_s=5.0)
    await client.close()
    return result.status.code == 0


def slow_down_long_commands(slice_s: float, slice_keys: int = 0, machine=None) -> None:
    """Let each slice of a delete, revocation or general transaction take virtual time.

    `slice_keys` is for members that start later. `machine` limits the delay to one machine.
    """
    from etcdpy.mvcc.machine import KVStateMachine

    step = KVStateMachine._step

    def slow_step(*arguments):
        if machine in (None, current_process().machine):
            KERNEL.sleep(slice_s)
        return step(*arguments)

    KVStateMachine._step = slow_step
    if slice_keys:
        KVStateMachine.__init__.__defaults__ = (None, slice_keys)


def pace_root_password(before_start, before_proposal) -> None:
    """Let a member await these functions before it protects the APIs, and before each proposal.

    The first is told whether the member is the leader.
    """
    from etcdpy.consensus.messages import Role
    from etcdpy.server.access.root.enabling import AuthEnabler

    def pace(name: str, wait) -> None:
        method = getattr(AuthEnabler, name)

        async def paced(self, *arguments):
            await wait(self)
            await method(self, *arguments)

        setattr(AuthEnabler, name, paced)

    pace("protect", lambda self: before_start(self._accounts.v3_log.raft.role is Role.LEADER))
    pace("_propose_v3", lambda _: before_proposal())
    pace("_propose_v2", lambda _: before_proposal())


def intercept_messages(plan_deliveries) -> None:
    """Drop, delay or duplicate the Raft messages that members receive. None may have started yet.

    `plan_deliveries` gets the receiving machine and a message, and returns the delay of each copy.
    """
    from etcdpy.consensus.driver import Driver

    step = Driver.step

    def intercepted_step(driver, message) -> None:
        for delay_s in plan_deliveries(current_process().machine, message):
            if delay_s:
                asyncio.get_running_loop().call_later(delay_s, step, driver, message)
            else:
                step(driver, message)

    Driver.step = intercepted_step


def shorten_history(event_count: int) -> None:
    """Let the v2 history keep fewer events. No member may have started yet."""
    import_module("etcdpy.tree.history").EVENTS_MAX = event_count


def limit_memory(limit_bytes: int) -> None:
    """Let members find this memory limit. Their pools keep the sizes from their start."""
    import_module("etcdpy.base.system.memory").find_usable_bytes = lambda: limit_bytes


@contextmanager
def observing_tree(on_event, on_sync, on_stamp):
    """Report each v2 event, and then the time and kind of each SYNC, that any member applies.

    Each reading of the cluster's time passes through `on_stamp`, with the number of voters.
    """
    from etcdpy.tree.tree import Tree

    publish = Tree._publish
    expire = Tree.expire

    def observed_publish(tree, event, *arguments):
        on_event(event)
        return publish(tree, event, *arguments)

    def observed_expire(tree, now_ns, limit, spares_renewed):
        events = expire(tree, now_ns, limit, spares_renewed)
        on_sync(now_ns, spares_renewed)
        return events

    Tree._publish = observed_publish
    Tree.expire = observed_expire
    _stamp_observers.append(on_stamp)
    yield
    _stamp_observers.remove(on_stamp)
    Tree._publish = publish
    Tree.expire = expire


def _observe_stamps() -> None:
    """A member binds these methods at its start, so they cannot be replaced later."""
    from etcdpy.cluster.membership.cluster_clock import ClusterClock

    def observe(read):
        def observed(clock) -> int:
            stamp_ns = read(clock)
            for on_stamp in _stamp_observers:
                stamp_ns = on_stamp(stamp_ns, len(clock._status.conf.voters))
            return stamp_ns

        return observed

    ClusterClock.now_ns = observe(ClusterClock.now_ns)
    ClusterClock.passed_ns = observe(ClusterClock.passed_ns)


def _detach_from_real_process() -> None:
    """Turn off what would change the one real process that all members share."""
    from etcdpy.base import logs
    from etcdpy.cli.serve import log_outputs, member_process, memory_keeper
    from etcdpy.server.backup import opening
    from etcdpy.server.monitoring import process_stats
    from etcdpy.store.disk.flusher import KernelFlusher

    for owner, names in {
        logs: ("setup", "finish"),
        log_outputs: ("setup", "make_non_blocking"),
        member_process: ("tune_gc", "tune_scheduling", "free_former_member"),
        memory_keeper: ("find_malloc_trim",),
    }.items():
        for name in names:
            getattr(owner, name)
            setattr(owner, name, lambda *_, **__: None)
    memory_keeper.MemoryKeeper.run = lambda _: asyncio.Event().wait()
    process_stats.find_resident_bytes = lambda: RESIDENT_BYTES
    opening.DirectoryTarget = lambda _path: BUCKET
    # Some machines have the kernel's asynchronous sync, and the others use a thread.
    KernelFlusher.create = lambda: disks.Flusher() if KERNEL.random.random() < 0.7 else None
    logging.getLogger().addHandler(_Handler())
    logging.getLogger().setLevel(logging.INFO)


def _shorten_limits() -> None:
    from etcdpy.server.healing import planner
    from etcdpy.store.wal.writer import Limits

    planner.PROMOTE_AFTER_S = PROMOTE_AFTER_S
    planner.EVICT_AFTER_S = EVICT_AFTER_S
    Limits.__init__.__defaults__ = (1024, 512, *Limits.__init__.__defaults__[2:])

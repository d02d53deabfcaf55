"""One process of a machine, up to the start of its member.

`repair.load` runs as a coroutine that is suspended while its joiner asks. The rounds follow
`etcdpy.server.healing.join_loop`.
"""

from collections.abc import Callable, Coroutine, Generator
from contextlib import nullcontext, suppress
from contextvars import ContextVar
from functools import partial
from os.path import join
from types import coroutine
from typing import TYPE_CHECKING, Any, cast

from etcdpy.base.errors import ConfigError, FatalError, InterruptedFoundingError, RemovedError
from etcdpy.server.bootstrap import bootstrap
from etcdpy.server.bootstrap.admission_state import abandon
from etcdpy.server.bootstrap.bootstrap import InitialState
from etcdpy.server.bootstrap.initial_cluster import NewCluster, Placement, derive_members
from etcdpy.server.healing.join_protocol import JoinRequest, JoinResponse, Verdict
from etcdpy.server.healing.joiner import Joiner
from etcdpy.server.member import repair
from etcdpy.server.settings.config import Config
from etcdpy.store import set_aside
from etcdpy.store.datadir import DataDir
from etcdpy.store.layout import FORMAT_NAME, STORE_NAME
from tests.cluster.apply import ledger
from tests.simulation.disk import DATA_DIR, limits_of
from tests.simulation.healing.healer import SimulatedHealer
from tests.simulation.healing.machine import HealingMachine
from tests.simulation.healing.timers import LISTEN, RETRY_MAX, RETRY_MIN
from tests.simulation.scheduler import SECOND
from tests.store.simulated_files import SimulatedCrash

if TYPE_CHECKING:
    from tests.simulation.healing.world import HealingWorld

#: About as many file operations as it takes to set a store aside, and to create another too.
SETTING_ASIDE_OPERATIONS = 50
REPLACING_OPERATIONS = 160

Reply = Callable[[JoinResponse], None]
_running: ContextVar["Process"] = ContextVar("running")


class Process:
    """A process, which has a `joiner` while it has no store and a `healer` once it has one."""

    def __init__(self, world: "HealingWorld", machine: HealingMachine) -> None:
        self.world = world
        self.machine = machine
        self.config = world.config_of(machine)
        self.joiner: Joiner | None = None
        self.healer: SimulatedHealer | None = None
        self.round_at = 0  # when the current round of requests began
        self.has_met_cluster = False  # a member that had seen an election has dialled or responded
        self._loading: Coroutine[Joiner, JoinResponse | None, InitialState] | None = None
        self._listened_at = 0
        self._delay = RETRY_MIN
        self._was_dialled = False

    def load(self, need: repair.Need | None) -> None:
        """Open the store, or ask for a new one."""
        files = self.machine.files
        # The locks of a single process have no effect.
        opener = partial(DataDir.open, files, DATA_DIR)
        directory = repair.Directory(files, opener, DataDir.close, nullcontext)
        unused = cast("Any", None)
        self._loading = repair.load(self.config, directory, unused, unused, need)
        self._resume(None)

    def end(self) -> None:
        """Call this before the disk forgets the process's handles."""
        self.joiner = self.healer = None
        if self._loading is not None:
            with suppress(SimulatedCrash):
                self._loading.close()

    def serve(self, request: JoinRequest | None, reply: Reply) -> None:
        """Handle a join request, or a confirmation if there is no `request`."""
        if self.joiner is not None:
            reply(JoinResponse(Verdict.JOINER, request=self.joiner.request))
        elif request is None:
            reply(JoinResponse(Verdict.WAIT, "a member runs here"))
        elif self.healer is not None:
            self.healer.serve(request, reply)

    def on_dial(self, url: str) -> None:
        """Note that the member at `url` expects a peer here."""
        if self.joiner is not None:
            is_sole = not self.config.join and len(self.config.initial_cluster_urls()) == 1
            self._was_dialled |= self.joiner.on_dial((url,), is_sole=is_sole)

    def _resume(self, decision: JoinResponse | None) -> None:
        world, machine = self.world, self.machine
        assert self._loading is not None
        self.joiner, outcome = None, self._step(self._loading, decision)
        machine.files.crash_at = None
        if isinstance(outcome, Joiner):
            self.joiner, self._delay = outcome, RETRY_MIN
            must_listen = self.config.join or not outcome.urls
            self._listened_at = world.scheduler.now + (LISTEN if must_listen else 0)
            world.checks.asks(machine, outcome.request)
            self._ask_all(outcome)
        elif isinstance(outcome, InitialState):
            self._loading = None  # the exception keeps the store alive
            world.started(machine, outcome)
        elif isinstance(outcome, SimulatedCrash):
            is_moving = set_aside.is_unfinished(machine.files, repair.layout_of(self.config))
            world.kill(machine, "setting aside" if is_moving else "creating the store")
        elif isinstance(outcome, RemovedError):
            world.rejected(machine)
        else:
            world.stopped(machine, outcome)

    def _step(
        self, loading: Coroutine[Joiner, Any, InitialState], decision: JoinResponse | None
    ) -> Joiner | InitialState | SimulatedCrash | ConfigError | FatalError:
        token = _running.set(self)
        try:
            return loading.send(decision)
        except StopIteration as done:
            return cast("InitialState", done.value)
        except (SimulatedCrash, ConfigError, FatalError) as error:
            return error
        finally:
            _running.reset(token)

    def _ask_all(self, joiner: Joiner) -> None:
        if joiner is not self.joiner:
            return
        world, request = self.world, joiner.request
        urls = list(dict.fromkeys((*world.resolve(request.seeds), *joiner.urls)))
        responses: dict[str, JoinResponse | str] = {}
        self.round_at, self._was_dialled = world.scheduler.now, False

        def take(url: str, response: JoinResponse | str) -> None:
            responses[url] = response
            if len(responses) == len(urls):
                self._decide(joiner, {url: responses[url] for url in urls})

        for url in urls:
            world.fetch(self.machine, url, request, partial(take, url))
        if not urls:
            world.scheduler.after(0, partial(self._decide, joiner), {})
        if self._delay == RETRY_MIN:
            world.reach("asking", self.machine)

    def _decide(self, joiner: Joiner, responses: dict[str, JoinResponse | str]) -> None:
        if joiner is not self.joiner:
            return
        world = self.world
        decision = joiner.decide(responses, world.scheduler.now / SECOND)
        self.has_met_cluster |= any(
            isinstance(one, JoinResponse) and one.cluster_id for one in responses.values()
        )
        if decision is None or decision.verdict is Verdict.FOUND:
            is_due = self.round_at >= self._listened_at and not self._was_dialled
            is_decided = is_due and world.checks.may_found(self, decision)
        else:
            is_decided = decision.verdict is not Verdict.WAIT
        if is_decided:
            self._act_on(decision)
            return
        world.note(f"{self.machine.slot} waits: {decision and decision.reason}")
        world.scheduler.after(self._delay, self._ask_all, joiner)
        self._delay = min(2 * self._delay, RETRY_MAX)

    def _act_on(self, decision: JoinResponse | None) -> None:
        world, machine = self.world, self.machine
        world.note(f"{machine.slot} is told {decision and (decision.verdict, decision.member_id)}")
        old_log = world.checks.placed(machine, decision)
        if world.is_kill_due(weight=4 if old_log else 2):
            is_early = old_log and machine.random.random() < 0.7
            count = SETTING_ASIDE_OPERATIONS if is_early else REPLACING_OPERATIONS
            machine.files.crash_at = machine.files.operation_count + machine.random.randrange(count)
        self._resume(decision)
        if machine.process is self:
            world.checks.kept(machine, old_log)


@coroutine
def ask(_config: Config, _files: object, joiner: Joiner, *_: object) -> Generator[Joiner, Any, Any]:
    """Replace `repair._ask`."""
    decision: JoinResponse | None = yield joiner
    return decision


def has_store(path: str) -> bool:
    """Replace `layout.has_store`, which checks the real disk."""
    contents = _running.get().machine.files.contents()
    return any(join(path, name) in contents for name in (FORMAT_NAME, STORE_NAME))


async def recover(
    config: Config, data_dir: DataDir, _listeners: None, _tls: None, placement: Placement | None
) -> InitialState:
    """Replace `bootstrap.start_up`, whose checks of the flags use the network."""
    limits = limits_of(_running.get().world.profile)
    if not data_dir.is_fresh:
        start = bootstrap.reopen(data_dir, limits, {ledger.NUMBER: ledger.LedgerRestorer})
        if not start.is_interrupted:
            return start
        if config.join:
            start.storage.close()
            abandon(data_dir)
            raise InterruptedFoundingError("the founding of the cluster was interrupted")
    elif placement is not None:
        return bootstrap.create_placed(placement, data_dir, limits)
    plan = plan_of(config)
    if data_dir.is_fresh:
        data_dir.plan_creation(is_alone=len(plan.initial_members) == 1)
        start = bootstrap.create(
            bootstrap.Identity(plan.local_id, plan.cluster_id), data_dir, limits
        )
    if (start.member_id, start.cluster_id) != (plan.local_id, plan.cluster_id):
        raise ChangedFlagsError("the store was created for another cluster")
    bootstrap.write_initial_members(start.storage, plan)
    return start


class ChangedFlagsError(ConfigError):
    """The flags have changed during an interrupted bootstrap, so an operator wipes the disk."""


def plan_of(config: Config) -> NewCluster:
    """Return the cluster that `--initial-cluster` describes."""
    founders = derive_members(config.initial_cluster_urls(), config.initial_cluster_token)
    return NewCluster(next(one.id for one in founders if one.name == config.name), founders)

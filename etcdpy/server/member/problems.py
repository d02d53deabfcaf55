"""Connects the rules that find a member's problems with the places that show them."""

from collections.abc import Callable, Iterable

from etcdpy.base.problems import Problem
from etcdpy.base.timers import Timers
from etcdpy.server.monitoring.condition_log import ConditionLog
from etcdpy.server.monitoring.machine_rules import MachineRules
from etcdpy.server.monitoring.metrics.sources import MetricSources
from etcdpy.server.monitoring.problem_rules import ProblemRules
from etcdpy.server.settings.config import Config

#: How often the rules are applied while no report asks for them.
INTERVAL_S = 15.0


def watch_problems(
    config: Config,
    sources: MetricSources,
    log: ConditionLog,
    timers: Timers,
    other_rules: Iterable[Callable[[], Iterable[Problem]]],
) -> None:
    """Call this once the member serves."""
    own_rules = ProblemRules(config, sources).find, MachineRules(config, sources).find
    sources.problems.rules = [*own_rules, *other_rules]
    sources.problems.on_refresh = log.note_problems
    timers.repeat(INTERVAL_S, sources.problems.refresh)

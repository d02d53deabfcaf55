"""`ProblemList`: a member's own problems, for its log, systemd, its metrics and the report."""

from collections.abc import Callable, Iterable

from etcdpy.base.problems import Problem


class ProblemList:
    """The problems that the rules have found.

    The list is empty until the member serves, because a replay passes through outdated states.
    """

    def __init__(self) -> None:
        self.rules: list[Callable[[], Iterable[Problem]]] = []
        self.on_refresh: Callable[[list[Problem]], None] = lambda _: None
        self.current: list[Problem] = []

    def refresh(self) -> None:
        """Apply all rules again."""
        self.current = [problem for rule in self.rules for problem in rule()]
        self.on_refresh(self.current)

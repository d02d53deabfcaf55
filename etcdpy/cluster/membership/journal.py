"""Records each action that a member takes by itself: a log line, an audit record and a count."""

import logging
from collections import Counter
from collections.abc import Callable
from enum import StrEnum

log = logging.getLogger("etcdpy.etcdserver")


class Action(StrEnum):
    """The automatic actions. The values are labels of a metric and operations in the audit log."""

    ADD = "add"
    REPLACE = "replace"
    PROMOTE = "promote"
    EVICT = "evict"
    FETCH_SNAPSHOT = "fetch_snapshot"
    REBUILD = "rebuild"
    RAISE_ALARM = "raise_alarm"
    SET_SIZE = "set_size"
    DELETE_SET_ASIDE = "delete_set_aside"
    MOVE = "move"
    TRANSFER = "transfer"
    REPAIR_VALUE = "repair_value"
    REPAIR_FILE = "repair_file"
    RECOVER = "recover"
    RESTORE = "restore"


class Journal:
    """One member's automatic actions since it started. Use it on the event loop."""

    def __init__(self) -> None:
        self.counts: Counter[Action] = Counter()
        self.withheld: Counter[Action] = Counter()
        #: The number of stores that repairs have set aside and left to an operator.
        self.kept_count = 0
        #: The audit log's hook, with the arguments of `record`.
        self.on_action: Callable[[Action, int, str], None] = lambda *_: None

    def record(self, action: Action, member_id: int, detail: str) -> None:
        """Record an action that concerns `member_id`. `detail` says what was done, and why."""
        self.counts[action] += 1
        log.warning("auto-repair: %s", detail)
        self.on_action(action, member_id, detail)

    def withhold(self, action: Action, detail: str) -> None:
        """Record that an action is due, but needs `--auto-repair`. `detail` gives the remedy."""
        self.withheld[action] += 1
        log.warning("%s, or run with --auto-repair", detail)

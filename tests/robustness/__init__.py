"""A v3 workload like that of etcd's robustness suite, and a checker for its history.

    workload = Workload(endpoints, seed, b"r/", pace_s=0.05)
    await workload.run(until)  # while faults happen
    history = await workload.finish()  # after they have ended
    check(history)
    check_log(history, read_log(segments))

The workload needs only an event loop, so it runs against processes and in a simulator. The checker
takes its rules from `model`, which imports nothing of etcdpy except the protobuf messages.

The clients send puts, deletes, mixed transactions, and paged and old-revision lists, and compact up
to the head several times a second. They watch prefixes from past and future revisions, with
progress notifications, and resume on other members. The checker verifies that the operations are
linearizable, that each watch receives every revision once, whole and in order, that no event
follows a progress notification that covers it, and that each member's stored log replays to the
same changes. Other clients may write outside the workload's prefix, but must not compact.

The workload is the only v3 client of the fault campaigns, the durability test and the rolling
upgrades, so there every revision must be its own, and a member's serializable reads must not go
back. `Traffic` adds lease holders, whose keys must not expire early, and large values, which the
history abbreviates. `pytest tests/robustness` runs it on one etcdpy member and on etcd 3.5.21 or
newer, which validates the model, and gives the checker a history with each kind of violation.
"""

from tests.robustness.checker import check
from tests.robustness.history import History
from tests.robustness.stored_log import check_log, read_log
from tests.robustness.workload import Traffic, Workload

__all__ = ["History", "Traffic", "Workload", "check", "check_log", "read_log"]

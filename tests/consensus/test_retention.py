"""Which entries the leader retains while a snapshot brings a member up to date, and how long."""

from dataclasses import dataclass

from etcdpy.consensus.inbox import Batch, SnapshotReport
from etcdpy.consensus.messages import (
    ENTRY_MEMORY_BYTES,
    ConfChange,
    ConfChangeKind,
    Message,
    MessageKind,
    SnapshotMeta,
)
from etcdpy.consensus.progress import ProgressState
from etcdpy.consensus.retention import SILENT_CHECKS_MAX
from etcdpy.consensus.state import RaftConfig
from tests.consensus.harness import Cluster, Member

DEFAULT_CONFIG = RaftConfig(1)
FOLLOWER = 3  # the lagging member


@dataclass(frozen=True)
class Transfer:
    """Leader 1 is sending the snapshot at `index` to member 3, which is otherwise isolated."""

    cluster: Cluster
    message: Message
    index: int

    @property
    def leader(self) -> Member:
        return self.cluster[1]

    def write(self, count: int) -> None:
        write(self.cluster, count)

    def compact(self) -> int:
        """Snapshot the applied state and compact. Return the index that the compaction reached."""
        return take_snapshot(self.leader)

    def arrive(self) -> None:
        """Deliver the snapshot, but none of the entries after it."""
        self.leader.run(Batch(snapshot_reports=[SnapshotReport(FOLLOWER, True)]))
        self.cluster[FOLLOWER].step(self.message)

    def check_quorum(self) -> None:
        """Let the leader check its quorum once."""
        for _ in range(self.leader.config.election_ticks):
            self.cluster.tick(1)
            self.cluster.settle()
        assert self.leader.state.is_leader


def start_transfer(config: RaftConfig = DEFAULT_CONFIG) -> Transfer:
    cluster = Cluster.of(3, config)
    cluster.elect(1)
    cluster.isolate(FOLLOWER)
    return send(cluster, FOLLOWER)


def send(cluster: Cluster, to: int) -> Transfer:
    """Reconnect an isolated member until the leader starts a snapshot, then isolate it again."""
    leader = cluster[1]
    write(cluster, 5)
    take_snapshot(leader)
    cut = set(cluster.cut)
    cluster.cut -= {(1, to), (to, 1)}
    cluster.tick(1)
    while not leader.snapshots:
        assert cluster.deliver()
    request = leader.snapshots.pop()
    assert request.to == to
    cluster.cut = cut
    cluster.settle()
    meta = request.message.snapshot
    assert meta is not None
    return Transfer(cluster, request.message, meta.index)


def write(cluster: Cluster, count: int) -> None:
    cluster[1].run(Batch(proposals=[b"x" * 100] * count))
    cluster.settle()


def take_snapshot(leader: Member) -> int:
    log = leader.state.log
    leader.storage.snapshot(SnapshotMeta(log.applied, log.term(log.applied), leader.state.conf))
    return leader.core.compact(log.applied)


def test_entries_after_a_snapshot_are_retained_during_its_transfer() -> None:
    transfer = start_transfer()
    for _ in range(3):
        transfer.write(10)
        assert transfer.compact() == transfer.index
    transfer.arrive()
    transfer.write(10)
    assert transfer.compact() == transfer.index
    transfer.cluster.heal()
    transfer.cluster.tick(1)
    transfer.cluster.settle()
    assert transfer.leader.state.progress[FOLLOWER].state is ProgressState.REPLICATE
    assert (
        transfer.cluster[FOLLOWER].applied == transfer.leader.applied[-40:]
    )  # without a second snapshot
    assert transfer.compact() == transfer.leader.state.log.applied


def test_entries_are_released_as_the_member_receives_them() -> None:
    transfer = start_transfer(
        RaftConfig(1, append_bytes_max=250, inflight_count_max=1, inflight_bytes_max=250)
    )
    transfer.write(10)
    transfer.arrive()
    transfer.cluster.heal()
    transfer.cluster.tick(1)
    match = transfer.leader.state.progress[FOLLOWER].match
    while match < transfer.leader.state.log.last_index:
        assert transfer.compact() == max(match, transfer.index)
        assert transfer.cluster.deliver()
        match = transfer.leader.state.progress[FOLLOWER].match
    assert transfer.compact() == match


def test_retention_ends_once_the_member_has_caught_up() -> None:
    transfer = start_transfer()
    transfer.arrive()
    transfer.cluster.heal()
    transfer.cluster.tick(1)
    transfer.cluster.settle()
    assert transfer.compact() == transfer.index  # the end of the log
    transfer.cluster.isolate(FOLLOWER)
    transfer.write(10)
    assert transfer.compact() == transfer.index + 10


def test_the_log_is_retained_for_the_member_that_is_furthest_behind() -> None:
    cluster = Cluster.of(5)
    cluster.elect(1)
    cluster.isolate(3)
    cluster.isolate(4)
    first = send(cluster, 3)
    second = send(cluster, 4)
    assert first.index < second.index
    second.write(10)
    assert second.compact() == first.index
    second.leader.run(Batch(snapshot_reports=[SnapshotReport(3, False)]))
    assert second.compact() == second.index


def test_a_failed_transfer_retains_nothing() -> None:
    transfer = start_transfer()
    transfer.write(10)
    transfer.leader.run(Batch(snapshot_reports=[SnapshotReport(FOLLOWER, False)]))
    assert transfer.compact() == transfer.index + 10


def test_retention_for_a_silent_member_expires() -> None:
    transfer = start_transfer()
    transfer.arrive()
    transfer.write(10)
    transfer.check_quorum()  # it was still active before this check
    for _ in range(SILENT_CHECKS_MAX - 1):
        transfer.check_quorum()
    assert transfer.compact() == transfer.index
    transfer.check_quorum()
    assert transfer.compact() == transfer.index + 10


def test_a_response_from_the_member_restarts_the_retention_period() -> None:
    transfer = start_transfer()
    transfer.write(10)
    for _ in range(SILENT_CHECKS_MAX):
        transfer.check_quorum()
    response = Message(MessageKind.HEARTBEAT_RESPONSE, 1, FOLLOWER, transfer.leader.state.term)
    transfer.leader.step(response)
    for _ in range(SILENT_CHECKS_MAX):
        transfer.check_quorum()
    assert transfer.compact() == transfer.index
    transfer.check_quorum()
    assert transfer.compact() == transfer.index + 10


def test_the_retained_bytes_are_limited() -> None:
    count = 20
    transfer = start_transfer(RaftConfig(1, retained_bytes_max=count * (100 + ENTRY_MEMORY_BYTES)))
    transfer.write(count)
    assert transfer.compact() == transfer.index
    transfer.write(1)
    assert transfer.compact() == transfer.index + count + 1


def test_the_limit_grows_by_the_size_of_the_transfer_at_its_start() -> None:
    entry_bytes = 100 + ENTRY_MEMORY_BYTES
    sizes = [30 * entry_bytes]
    config = RaftConfig(1, retained_bytes_max=20 * entry_bytes, transfer_bytes=lambda: sizes[-1])
    transfer = start_transfer(config)
    sizes.append(0)  # a compaction does not shorten the running transfer
    transfer.write(50)
    assert transfer.compact() == transfer.index
    transfer.write(1)
    assert transfer.compact() == transfer.index + 51


def test_the_limit_counts_only_entries_that_are_still_retained() -> None:
    count = 20
    transfer = start_transfer(RaftConfig(1, retained_bytes_max=count * (100 + ENTRY_MEMORY_BYTES)))
    transfer.write(count)
    transfer.arrive()
    match = transfer.index + count // 2
    term = transfer.leader.state.term
    transfer.leader.step(Message(MessageKind.APPEND_RESPONSE, 1, FOLLOWER, term, match))
    transfer.write(count // 2)
    assert transfer.compact() == match
    transfer.write(1)
    assert transfer.compact() == transfer.index + count + count // 2 + 1


def test_nothing_is_retained_for_a_removed_member() -> None:
    transfer = start_transfer()
    transfer.leader.run(Batch(changes=[ConfChange(ConfChangeKind.REMOVE, FOLLOWER)]))
    transfer.cluster.settle()
    assert transfer.compact() == transfer.leader.state.log.applied > transfer.index


def test_a_former_leader_retains_nothing() -> None:
    transfer = start_transfer()
    transfer.write(10)
    term = transfer.leader.state.term + 1
    transfer.leader.step(Message(MessageKind.HEARTBEAT, 1, 2, term))
    assert transfer.compact() == transfer.index + 10

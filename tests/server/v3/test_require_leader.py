"""A stream that requires a leader ends after three consecutive checks without one."""

from unittest.mock import Mock

from etcdpy.server.v3.require_leader import LEADERLESS_CHECKS_MAX, LeaderMonitor


def test_renewals_outlast_watches_while_a_leader_is_still_heard():
    backend = Mock()
    loop = Mock()
    ended = []
    monitor = LeaderMonitor(backend, loop)
    raft = backend.raft

    def add(path):
        call = Mock(is_over=False, head=Mock(path=b"/etcdserverpb." + path, requires_leader=True))
        monitor.add(call, lambda: ended.append(path))

    def check(count):
        for _ in range(count):
            loop.call_later.call_args.args[1]()

    raft.leader_id = 0
    raft.newest_leader = (0, 2)
    add(b"Watch/Watch")
    check(LEADERLESS_CHECKS_MAX - 1)
    raft.leader_id = 2
    add(b"Watch/Watch")  # this proves a leader between two checks
    raft.leader_id = 0
    check(LEADERLESS_CHECKS_MAX - 1)
    add(b"Lease/LeaseKeepAlive")  # this does not
    assert ended == []
    check(1)
    assert ended == [b"Watch/Watch"] * 2
    raft.newest_leader = 2, 0
    check(1)
    assert ended[2:] == [b"Lease/LeaseKeepAlive"]

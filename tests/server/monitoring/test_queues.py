"""A queue that consists of several parts lists each waiting client once."""

from unittest.mock import Mock

from etcdpy.base.fair_queue import Wait
from etcdpy.server.monitoring.queues import list_waits


def test_a_client_has_the_sum_of_its_items_and_its_longest_wait():
    member = Mock()
    member.authorizer.passwords.waiting.list_waits = lambda: [Wait("a", 2, 3.0), Wait("b", 1, 0.5)]
    member.v3_passwords.waiting.list_waits = lambda: [Wait("a", 5, 1.0)]
    assert list_waits(member, "logins") == [Wait("a", 7, 3.0), Wait("b", 1, 0.5)]

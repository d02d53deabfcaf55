"""The v2 proxy leaves a member that rejects watches, unless it is the last one."""

import asyncio
import random
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpy.server.proxy.v2.failover import Director, Members
from etcdpy.server.proxy.v2.stats import ProxyStats
from etcdpy.server.proxy.v2.upstream import UpstreamError
from etcdpy.server.proxy.v2.upstream_watch import open_watch
from tests.harness.deadlines import DEADLINE_S


def members_of(count, connections=()):
    director = Director(60.0, 30.0, random.Random(1))
    director.refresh(f"http://127.0.0.1:{n + 1}" for n in range(count))
    return Members(director, Mock(connect=AsyncMock(side_effect=connections)), ProxyStats(), 60.0)


@pytest.mark.parametrize("error", [500, 503])
def test_a_shared_watch_moves_on_from_a_member_that_cannot_serve(error):
    rejecting, accepting = (
        Mock(send=AsyncMock(), head=AsyncMock(return_value=Mock(status=status, find={}.get)))
        for status in (error, 200)
    )
    members = members_of(2, [rejecting, accepting])
    watch = asyncio.run(asyncio.wait_for(open_watch(members, Mock()), DEADLINE_S))
    assert watch.connection is accepting
    assert (rejecting.close.call_count, len(members.available())) == (1, 1)


def test_other_errors_and_those_of_the_last_member_are_for_the_client():
    connection = Mock()
    members_of(1).check_watch(500, connection)
    members_of(2).check_watch(400, connection)
    connection.close.assert_not_called()
    with pytest.raises(UpstreamError) as raised:
        members_of(2).check_watch(500, connection)
    assert raised.value.is_sent

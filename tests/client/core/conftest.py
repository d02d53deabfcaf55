"""Runs a test with both transports of the client core."""

from contextlib import ExitStack, closing

import pytest

from etcdpy.client.core.credentials import Credentials
from etcdpy.client.core.options import ChannelOptions
from tests.client.core.drivers import Tasks, Threads


@pytest.fixture(params=[Threads, Tasks])
def connect(request):
    with ExitStack() as stack:

        def connect(*endpoints, tls=None, user=b"", **options):
            credentials = Credentials(user, b"password")
            client = request.param(endpoints, tls, ChannelOptions(**options), credentials)
            return stack.enter_context(closing(client))

        yield connect

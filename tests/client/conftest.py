"""Fixtures that run a test with both clients, against etcdpy and (marker `live`) the real etcd.

Tests are written for `Client`; `AsyncClient` is used through `blocking_adapter`.
"""

from contextlib import ExitStack
from itertools import count

import pytest

import etcdpy
from tests.client.blocking_adapter import Blocking, LoopRunner
from tests.harness.deadlines import DEADLINE_S
from tests.harness.plugin import kind, launch, member

__all__ = ["kind", "launch", "member"]

_numbers = count()


@pytest.fixture(scope="module")
def server(member):
    """The member that the tests of a module share."""
    return member


@pytest.fixture(params=["sync", "async"])
def connect(request):
    """A function that takes the arguments of `Client`. Its clients are closed after the test."""
    with ExitStack() as stack:
        runner = LoopRunner() if request.param == "async" else None
        if runner:
            stack.callback(runner.close)

        def connect(*args, **options):
            if runner:
                client = Blocking(etcdpy.AsyncClient(*args, **options), runner)
            else:
                client = etcdpy.Client(*args, **options)
            stack.callback(client.close)
            return client

        yield connect


@pytest.fixture
def client(server, connect, monkeypatch):
    """Its first health check outlasts a stall, after which a new client would give up."""
    monkeypatch.setattr("etcdpy.client.core.aio.RESPONSE_TIMEOUT_S", DEADLINE_S)
    return connect(server.client_url, timeout=DEADLINE_S)


@pytest.fixture
def prefix(request):
    """A key prefix that no other test uses. It ends with a slash."""
    return f"/{request.node.originalname}/{next(_numbers)}/"

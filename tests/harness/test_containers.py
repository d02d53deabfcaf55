"""`measure` counts what etcdpy holds, and not what earlier tests left in the process."""

import asyncio
from contextvars import ContextVar

import pytest

from tests.harness.containers import measure

pytestmark = pytest.mark.soak

_LEFT_BY_A_LIBRARY = ContextVar("left")


def test_the_context_of_a_futures_callback_is_not_counted():
    async def main():
        _LEFT_BY_A_LIBRARY.set(list(range(396)))
        future = asyncio.get_running_loop().create_future()
        future.add_done_callback(lambda _: None)
        return measure(future, ())

    assert asyncio.run(main())["root"] == 0

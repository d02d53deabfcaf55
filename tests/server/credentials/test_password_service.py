"""A call that waits for a password hash always gets a result."""

import asyncio

import bcrypt
import pytest

from etcdpy.base.errors import EtcdError
from etcdpy.server.credentials.password_service import PasswordService


def test_an_unexpected_error_fails_only_its_call(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test() -> None:
        loop = asyncio.get_running_loop()
        reported = []
        loop.set_exception_handler(lambda _, context: reported.append(context["message"]))
        waiter = loop.create_future()
        PasswordService(4).hash("password", b"", waiter)
        with pytest.raises(EtcdError, match="failed to hash or check the password"):
            await asyncio.wait_for(waiter, 30)
        assert reported == ["failed to hash or check a password"]

    monkeypatch.setattr(bcrypt, "hashpw", lambda *_: 1 / 0)
    asyncio.run(test())

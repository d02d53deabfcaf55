"""Replaces the event loop's name resolution with a fixed table."""

import asyncio
import socket
from collections.abc import Mapping
from typing import Any

import pytest


def fake_resolver(
    monkeypatch: pytest.MonkeyPatch, addresses: Mapping[str, str], *, failures: int = 0
) -> list[str]:
    """Resolve only these names, and fail the first `failures` lookups.

    Returns a list to which each requested name is appended.
    """
    asked: list[str] = []

    async def getaddrinfo(self: object, host: str, port: object, **_: object) -> list[Any]:
        asked.append(host)
        if len(asked) <= failures or host not in addresses:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (addresses[host], 0))]

    monkeypatch.setattr(asyncio.BaseEventLoop, "getaddrinfo", getaddrinfo)
    return asked

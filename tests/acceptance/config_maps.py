"""ConfigMaps as a workload for the Kubernetes API server."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Any

AT_ONCE = 32
MAPS = "/api/v1/namespaces/shop/configmaps"


def config_map(number: int, value: str = "first") -> dict[str, Any]:
    labels = {"app": "shop", "part": str(number % 10)}
    return {
        "metadata": {"name": f"item-{number:05}", "labels": labels},
        "data": {"value": value, "text": "x" * 500},
    }


async def count_statuses(count: int, work: Callable[[int], Awaitable[int]]) -> Counter[int]:
    """Run `work` for each number with limited concurrency, and count the statuses."""
    places = asyncio.Semaphore(AT_ONCE)

    async def one(number: int) -> int:
        async with places:
            return await work(number)

    return Counter(await asyncio.gather(*(one(number) for number in range(count))))

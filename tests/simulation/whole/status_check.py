"""`etcdctl cluster status --check` in the simulator. Only its blocking client is replaced."""

import asyncio
import json

from tests.simulation.whole.node import REQUEST_S, Node
from tests.simulation.whole.system.kernel import KERNEL
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import PATIENCE_S, POLL_S, World


async def fetch_report(node: Node) -> dict | None:
    from etcdpy.base.api_warnings import ACTIVITY_PATH
    from etcdpy.http.grpc.client import Client
    from etcdpy.pb.messages.api_status import ActivityResponse
    from etcdpy.pb.snapshot_v2 import v2_metadata

    client = Client(node.client_url)
    login = v2_metadata(b"root", node.password.encode())
    result = await client.call(ACTIVITY_PATH, b"", metadata=login, timeout_s=REQUEST_S)
    await client.close()
    return json.loads(ActivityResponse.read(result.message).report) if result.status.is_ok else None


async def run_check(world: World, accepted: tuple[str, ...]) -> str:
    """Return the first problem as `severity name: text`, or "ok"."""
    from etcdpy.base.problems import Problem, merge_problems
    from etcdpy.cli.etcdctl.commands.healing.verdict import find_problems

    reports = await asyncio.gather(*map(fetch_report, world.nodes))
    outcomes = {
        node.name: report or Problem("endpoint", f"{node} does not respond")
        for node, report in zip(world.nodes, reports, strict=True)
    }
    problems = [one for one in merge_problems(find_problems(outcomes)) if one.name not in accepted]
    return next((f"{one.severity} {one.name}: {one.text}" for one in problems), "ok")


async def expect_check(world: World, start: str = "ok") -> None:
    """Wait until the check's result begins so. Old data counts only where there is none."""
    end_s = KERNEL.now + PATIENCE_S
    accepted = ("old-data",) * any(node.files("/set-aside/") for node in world.nodes)
    while not (found := await run_check(world, accepted)).startswith(start):
        if KERNEL.now > end_s:
            fail(f"the check does not say '{start}', but '{found}'")
        await asyncio.sleep(POLL_S)

"""Seeds with `--root-password-file`, and the rules for it.

1. No request without credentials reaches a key through a member that was started with the flag.
2. Members that have the same file never report another password.
"""

import asyncio
import random
from pathlib import Path

from tests.simulation.whole.node import Node
from tests.simulation.whole.system.kernel import KERNEL, Process
from tests.simulation.whole.violation import fail
from tests.simulation.whole.world import PATIENCE_S, World

PASSWORD = "secret"
MISMATCH = "does not hold the password of root"
#: The share of the seeds that draw the flag.
SHARE = 0.2
#: A member gets requests this soon after its start, and then at the longer interval.
POLL_S = 0.01
REPEAT_S = 3.0
_KEY = {"key": "L2Fub255bW91cw=="}
#: The method, path and body of a read and a write in each API.
_REQUESTS = (
    ("GET", "/v2/keys/?recursive=true", None),
    ("PUT", "/v2/keys/anonymous?value=1", None),
    ("POST", "/v3/kv/range", _KEY | {"serializable": True}),
    ("POST", "/v3/kv/put", _KEY),
)


def plan(world: World, seed: int) -> None:
    """Give the flag to some seeds. Call it before members start.

    Half of them get it later, so that a crash or a repair brings it to one member of an open
    cluster, and older snapshots and disks are open.
    """
    chance = random.Random(f"passwords {seed}")
    if chance.random() >= SHARE:
        return

    def share() -> None:
        world.share_flags(root_password_file=save(PASSWORD))

    def check_line(node: Node, text: str) -> None:
        if MISMATCH in text:
            fail(f"{node} has the same file as all members, but logs: {text}")

    delay_s = chance.choice((0, chance.uniform(2, 20)))
    world.note("--root-password-file later" if delay_s else "--root-password-file")
    world.use_password(PASSWORD)
    world.observers.append(check_line)
    world.spawn(keep_trying_anonymously(world))
    if delay_s:
        asyncio.get_running_loop().call_later(delay_s, share)
    else:
        share()


def save(password: str) -> str:
    """Return the name of a file with this password."""
    Path(file := f"{password}.password").write_text(f"{password}\n")
    return file


async def keep_trying_anonymously(world: World) -> None:
    """Keep requests waiting at each member that starts, so that they are the first it serves."""
    tasks: dict[Process, asyncio.Task] = {}
    due_s: dict[Process, float] = {}

    async def attempt(node: Node, process: Process) -> None:
        statuses = await asyncio.gather(*(_try(node, *request) for request in _REQUESTS))
        world.counts["rejected anonymous requests"] += sum(map(bool, statuses))
        due_s[process] = KERNEL.now + (REPEAT_S if any(statuses) else 0.0)

    while True:
        await asyncio.sleep(POLL_S)
        for node in world.machines:
            process = node.process
            is_idle = process not in tasks or (
                tasks[process].done() and due_s[process] < KERNEL.now
            )
            if is_idle and node.is_running and "--root-password-file" in str(node.started_with):
                tasks[process] = world.spawn(attempt(node, process))


async def _try(node: Node, method: str, path: str, body: dict | None) -> int:
    status, text = await node.send(path, body, PATIENCE_S, method)
    if 200 <= status < 300:
        fail(f"an anonymous {method} {path} has reached the keys through {node}: {text}")
    return status

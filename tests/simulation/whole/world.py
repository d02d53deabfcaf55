"""The machines of one run, and the acts of people and hardware on their disks."""

import asyncio
import json
import os
import random
from base64 import b64decode
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from enum import StrEnum
from functools import partial
from itertools import count
from pathlib import Path

from tests.simulation.ages import draw_age
from tests.simulation.whole import product
from tests.simulation.whole.ledger import Ledger, find_last_write, find_markers, markers_on
from tests.simulation.whole.node import DATA, Node
from tests.simulation.whole.system.bucket import BUCKET
from tests.simulation.whole.system.disks import Disk
from tests.simulation.whole.system.kernel import KERNEL, Process, current_process
from tests.simulation.whole.system.sockets import LINKS
from tests.simulation.whole.violation import fail

TOKEN_FILE = "token"
POLL_S = 1.0
#: The time in which whatever needs no person must be done.
PATIENCE_S = 90.0
#: An empty member has met one with data if both ran, connected, for this many polls.
MEETING_POLLS = 3


class Mode(StrEnum):
    JOIN = "join"
    AUTO_REPAIR = "auto-repair"
    PLAIN = "plain"


class World:
    def __init__(self, seed: int, mode: Mode, size: int):
        self.random = random.Random(seed)
        self.mode = mode
        self.size = size
        self.nodes: list[Node] = []  # the cluster's machines
        self.retired: list[Node] = []  # its former machines, which keep their disks
        self.removed: set[Node] = set()  # those of them whose members an operator has removed
        self.forced: set[Node] = set()  # the machines that have run with `--force-new-cluster`
        self.repair_counts: Counter[Node] = Counter()  # that procedures have caused
        self.ledger = Ledger(lambda: self.machines)
        #: Each gets every line that a member logs.
        self.observers: list[Callable[[Node, str], None]] = [self._observe_restore]
        self._trace, KERNEL.on_output = KERNEL.on_output, self._on_output
        Disk.on_unlink = self._on_unlink
        self.counts: Counter[str] = Counter()
        self.password = ""  # with which the clients log in
        self._addresses = (f"10.0.0.{number}" for number in count(1))
        self._files = count(1)
        self._tasks: list[asyncio.Task] = []
        self._names = (f"m{number}" for number in count(1))
        #: What `configure` gives to every machine.
        self.shared_flags = {"join_token_file": TOKEN_FILE} if mode is Mode.JOIN else {}
        self.shared_flags["peer_websocket"] = os.environ.get("ETCDPY_TEST_WEBSOCKET", "")
        Path(TOKEN_FILE).write_text("0123456789abcdef" * 4)
        for _ in range(size):
            self.add_node()
        self.founders = [*self.nodes]
        self.configure()

    @property
    def machines(self) -> list[Node]:
        return [*self.nodes, *self.retired]

    def _on_output(self, process: Process, text: str) -> None:
        self._trace(process, text)
        for node in self.machines:
            if node.process is process:
                for observe in self.observers:
                    observe(node, text)

    def _observe_restore(self, node: Node, text: str) -> None:
        # Its peers quote these words when it responds to them during the restore.
        if text.startswith("W the member is restoring its cluster from"):
            self.ledger.note_fork()
            self.removed.clear()
            listed = [one for one in self.nodes if one.peer_url in node.flags.get("join", "")]
            if holders := [one for one in listed if markers_on(one, "data/member/(log|versions)")]:
                fail(f"{node} restores the backup, although {holders} have data")

    def _on_unlink(self, path: str, content: bytes) -> None:
        if "/set-aside/" in path and any(one.process is current_process() for one in self.machines):
            self.ledger.check_deletion(path, content)

    def note(self, act: str, *details: object) -> None:
        self.counts[act] += 1
        self.log(act, *details)

    def log(self, *words: object) -> None:
        """Add a line to the trace, without counting it for the report."""
        current_process().write(" ".join(map(str, ("*", *words))) + "\n")

    def spawn(self, work: Awaitable) -> asyncio.Task:
        task = asyncio.ensure_future(work)
        task.add_done_callback(_check_task)
        self._tasks.append(task)
        return task

    def new_address(self) -> str:
        return next(self._addresses)

    def add_node(self) -> Node:
        flags = {
            "snapshot_count": "10",
            "experimental_snapshot_catchup_entries": "2",
            "max_wals": "1",
            "experimental_watch_progress_notify_interval": "1s",
            "heartbeat_interval": "200",  # which halves the cost of a virtual second
            "value_cache_bytes": str(self.random.choice((1, 1 << 20))),
        } | self.shared_flags
        self.nodes.append(Node(next(self._names), self.new_address(), flags))
        self.nodes[-1].password = self.password
        return self.nodes[-1]

    def configure(self) -> None:
        """Write the founders' addresses into the flags of all machines."""
        for node in self.nodes:
            if self.mode is Mode.JOIN:
                node.flags["join"] = ",".join(one.peer_url for one in self.founders)
                node.flags["cluster_size"] = str(self.size)
            else:
                node.flags["initial_cluster"] = initial_cluster(self.founders)
                if len(self.founders) > 1 and node.flags.get("if_empty") == "restore":
                    del node.flags["if_empty"]  # which is only for a member that lists itself
                node.flags["auto_repair"] = "true" if self.mode is Mode.AUTO_REPAIR else ""

    def retire(self, node: Node) -> None:
        self.note("retired machine", node)
        node.kill()
        self.nodes.remove(node)
        self.retired.append(node)

    def share_flags(self, **flags: str) -> None:
        """Set flags on all present and future machines. Each takes effect at the next start."""
        self.shared_flags |= flags
        for node in self.nodes:
            node.flags |= flags

    def change_token(self) -> None:
        """Give all machines a new join token, or their first one."""
        self.note("new join token")
        self.share_flags(join_token_file=self._save(self.random.randbytes(32).hex().encode()))

    def use_password(self, password: str) -> None:
        """Let the clients of all present and future machines log in as root."""
        self.password = password
        for node in self.machines:
            node.password = password

    def back_up_continuously(self, if_empty: str = "") -> None:
        """Give all machines the same `--backup-url`, which leads to `BUCKET`."""
        self.note("continuous backup", if_empty)
        self.share_flags(backup_url=BUCKET.url, if_empty=if_empty)

    # ---- Observing

    async def keep_writing(self) -> None:
        while True:
            await asyncio.sleep(self.random.uniform(0.1, 1.9))
            if running := [node for node in self.nodes if node.is_running]:
                await self.ledger.write(self.random.choice(running))

    async def write(self, write_count: int, nodes: list[Node] | None = None) -> None:
        for _ in range(write_count):
            await self.ledger.write(self.random.choice(nodes or self.nodes))

    async def watch_meetings(self) -> None:
        """Record which empty members have met one with data before they served."""
        polls: Counter[tuple] = Counter()
        while True:
            await asyncio.sleep(POLL_S)
            awake = [node for node in self.nodes if is_awake(node)]
            starting = [one for one in awake if "ready to serve" not in "".join(one.process.output)]
            holders = [one for one in awake if markers_on(one)] if starting else []
            pairs = [
                (one.name, one.process.pid, holder.process.pid)
                for one in starting
                for holder in holders
                if one not in holders and is_connected(one, holder)
            ]
            polls = Counter({pair: polls[pair] + 1 for pair in pairs})
            self.ledger.informed |= {pair[0] for pair in pairs if polls[pair] > MEETING_POLLS}
            if self.mode is Mode.PLAIN:  # a limit: a refused member exits, and keeps no record
                self.ledger.informed -= {one.name for one in self.nodes if _was_refused(one)}

    async def find_role(self, node: Node) -> str:
        """Return "voter" or "standby" if the member serves, and otherwise ""."""
        if not node.is_running or await self.ledger.read(node) is None:
            return ""
        if (await node.request("/readyz"))[0] == 200:
            return "voter"
        members = await self.list_members(node)
        voter_count = sum(not one.get("isLearner") for one in members)
        is_learner = any(
            one.get("isLearner") and node.peer_url in one["peerURLs"] for one in members
        )
        return "standby" if is_learner and voter_count >= self.size else ""

    async def find_roles(self, nodes: Iterable[Node] | None = None) -> dict[Node, str]:
        nodes = [*(self.nodes if nodes is None else nodes)]
        return dict(zip(nodes, await asyncio.gather(*map(self.find_role, nodes)), strict=True))

    async def list_members(self, node: Node) -> list[dict]:
        return (await node.call("cluster/member/list") or {}).get("members", [])

    async def expect_service(
        self,
        nodes: list[Node],
        when: str,
        relieve: Callable[[], Awaitable[bool]] | None = None,
        wait_s: float = PATIENCE_S,
    ) -> dict[Node, str]:
        """Wait until these members serve, with no help from a person. Return their roles.

        If they do not, and `relieve` ends an overload, they get one more chance.
        """
        end_s = KERNEL.now + wait_s
        while not all((roles := await self.find_roles(nodes)).values()):
            if KERNEL.now > end_s:
                if relieve is not None and await relieve():
                    return await self.expect_service(nodes, f"{when}, after an overload")
                node = next(one for one in nodes if not roles[one])
                fail(f"{node} does not serve {when}: {await node.complaints()}")
            await asyncio.sleep(POLL_S)
        return roles

    async def retry(self, attempt: Callable[[], Awaitable], what: str):
        """Return the first true result of `attempt`."""
        end_s = KERNEL.now + PATIENCE_S
        while not (result := await attempt()):
            if KERNEL.now > end_s:
                fail(f"cannot {what}")
            await asyncio.sleep(POLL_S)
        return result

    # ---- Acts on disks. Each leaves the member stopped.

    def wipe(self, node: Node) -> None:
        self.note("wipe", node)
        self._replace_disk(node, None)

    def _replace_disk(self, node: Node, disk: Disk | None) -> None:
        node.kill()
        with self.ledger.destroying():
            node.replace_disk(disk)
        self.ledger.informed.discard(node.name)

    def move_disk(self, source: Node, node: Node) -> None:
        self._replace_disk(node, source.disk.copy())

    def roll_back(self, node: Node, image: Disk) -> None:
        self.note("old copy", node)
        self._replace_disk(node, image.copy())
        self.ledger.note_rollback(node, self.nodes)

    def damage_log(self, node: Node) -> None:
        self.note("damaged log", node)
        node.kill()
        segments = node.files(r"data/member/log/.*\.segment$")
        if self.ledger.note_damaged_tail(node, find_last_write(segments)):
            self.counts["damage to a record whose end may be unrecorded"] += 1
        with self.ledger.destroying():
            for path, data in segments.items():
                if used := len(data.rstrip(b"\0")):
                    node.disk.flip(path, (find_markers(data) or [used - 1])[-1])

    def damage_snapshots(self, node: Node) -> None:
        self.note("damaged snapshots", node)
        node.kill()
        with self.ledger.destroying():
            for path, data in node.files(r"member/snapshots/.*\.snapshot$").items():
                node.disk.flip(path, len(data) // 2)

    def damage_identity(self, node: Node) -> None:
        self.note("damaged identity files", node)
        node.kill()
        for path, data in node.files(r"data/(etcdpy\.format|member/etcdpy\.store)$").items():
            node.disk.flip(path, len(data) // 2)

    def damage_any_file(self, node: Node) -> None:
        sizes = {path: len(data.rstrip(b"\0")) for path, data in node.files("/member/").items()}
        path = self.random.choice([path for path in sizes if sizes[path]])
        self.note("damaged file", node, path)
        with self.ledger.destroying():
            node.disk.flip(path, self.random.randrange(sizes[path]))

    def damage_value(self, node: Node) -> None:
        """Flip a bit of one value, whether or not the member runs."""
        self.note("damaged value", node)
        files = node.files(r"member/versions/.*\.versions$")
        places = [(path, at) for path, data in files.items() for at in find_markers(data)]
        with self.ledger.destroying():
            if places:
                node.disk.flip(*self.random.choice(places))

    def new_file(self) -> str:
        return f"{next(self._files)}.db"

    async def back_up(self, node: Node) -> str | None:
        """Save a snapshot, and return the name of the file."""
        status, text = await node.request("/v3/maintenance/snapshot", {}, 10.0)
        chunks = [json.loads(line).get("result") for line in text.splitlines() if status == 200]
        if not chunks or not all(chunks):
            return None
        return self._save(b"".join(b64decode(chunk.get("blob", "")) for chunk in chunks))

    def _save(self, content: bytes) -> str:
        Path(file := self.new_file()).write_bytes(content)
        return file

    async def grow_old(self, seed: int) -> None:
        """Give the founders the data directories of an old cluster, if the seed has an age."""
        if (age := draw_age(seed)) is None:
            return
        self.note("begins old", age)
        for node in self.founders:
            create = partial(
                product.create_old_member,
                age,
                name=node.name,
                data_dir=DATA,
                initial_advertise_peer_urls=(node.peer_url,),
                initial_cluster=initial_cluster(self.founders),
            )
            code, output = await node.run_function(create)
            if code != 0:
                fail(f"cannot create an old data directory on {node}: {output}")

    async def restore(self, node: Node, file: str, members: list[Node], *options: str) -> None:
        self.note("restore", node, file, members)
        self._replace_disk(node, None)
        self.ledger.note_fork()
        code, output = await node.run(
            *("snapshot", "restore", file, f"--name={node.name}", f"--data-dir={DATA}"),
            f"--initial-advertise-peer-urls={node.peer_url}",
            f"--initial-cluster={initial_cluster(members)}",
            *options,
        )
        if code != 0:
            fail(f"the restore of {file} on {node} failed: {output}")


def initial_cluster(nodes: list[Node]) -> str:
    return ",".join(f"{node.name}={node.peer_url}" for node in nodes)


def _check_task(task: asyncio.Task) -> None:
    if not task.cancelled() and task.exception():
        KERNEL.at(0.0, task.result)


def is_awake(node: Node) -> bool:
    return node.is_running and node.process.held is None and node.disk.is_sound


def _was_refused(node: Node) -> bool:
    has_ended = node.process is not None and not node.is_running
    return has_ended and "has already been bootstrapped" in "".join(node.process.output)


def is_connected(one: Node, other: Node) -> bool:
    there = one.machine.ip
    back = other.machine.ip
    return LINKS[there, back].is_sound and LINKS[back, there].is_sound

"""A server frees reference cycles that nobody has found, and the state of a former member."""

import json
import os

import pytest

from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.blocking_client import BlockingClient
from tests.harness.deadlines import DEADLINE_S
from tests.harness.prelude import PreludeMember
from tests.harness.process import Kind, wait_until

pytestmark = pytest.mark.slow

KEPT_COUNT = 10
#: Each v2 request leaves a cycle of 1 MB, which is still in use when `AGING` runs. It is mapped
#: memory, because heap memory stays resident until a thread has trimmed it, which may be late.
PLANTED = """
    import collections, gc, mmap, weakref
    from etcdpy.base.system.garbage_collector import freeze_existing_objects
    from etcdpy.cli.serve import memory_keeper
    from etcdpy.http.messages.wire import text
    from etcdpy.server.router import Router

    class Cycle:
        def __init__(self):
            self.itself, self.data = self, mmap.mmap(-1, 1_000_000, mmap.MAP_PRIVATE)
            self.data.write(b"x" * 1_000_000)

    live, kept, serve = weakref.WeakSet(), collections.deque(maxlen=10), Router.serve

    def leak(self, exchange):
        if exchange.head.target == b"/live":
            return exchange.respond(text(200, b"%d" % len(live)))
        kept.append(Cycle())
        live.add(kept[-1])
        AGING
        serve(self, exchange)

    Router.serve = leak
    memory_keeper.CHECK_S = memory_keeper.COLLECT_S = memory_keeper.GROWTH_S = 0.05
    memory_keeper.GARBAGE_COUNT_MIN = memory_keeper.REPEAT_S = 0
"""


def count_cycles(member: PreludeMember) -> int:
    return int(member.request("GET", "/live").body)


@pytest.mark.interpreted
@pytest.mark.skipif(not os.path.exists("/proc/self/stat"), reason="needs the resident size")
@pytest.mark.parametrize("age", ["gc.collect(1)", "freeze_existing_objects()"])
def test_an_unknown_cycle_in_the_path_of_a_request_needs_bounded_memory(tmp_path, age) -> None:
    with PreludeMember(Kind.ETCDPY, tmp_path) as member:
        member.prelude = PLANTED.replace("AGING", age)
        member.start()
        for _ in range(300):
            assert member.request("PUT", "/v2/keys/a?value=1").status in (200, 201)
        # Less than 64 MiB of frozen garbage may stay.
        wait_until(lambda: count_cycles(member) < 100, DEADLINE_S, "the cycles are freed")
        assert count_cycles(member) >= KEPT_COUNT


#: `/grow` takes memory that is neither data nor garbage, `/freeze` freezes as a long command does,
#: and each request returns the number of checks and the pauses that the member was asked for.
GROWING = """
    import json
    from etcdpy.base.system import garbage_collector
    from etcdpy.cli.serve import memory_keeper
    from etcdpy.http.messages.wire import text
    from etcdpy.server.member import cluster, preload
    from etcdpy.server.router import Router

    kept, seen = [], {"checks": 0, "pauses_s": []}
    serve, check = Router.serve, memory_keeper.MemoryKeeper.check
    prepare = cluster.prepare_pause

    def inspect(self, exchange):
        if exchange.head.target == b"/grow":
            kept.append(b"x" * 100_000_000)
        elif exchange.head.target == b"/freeze":
            garbage_collector.freeze_existing_objects()
        elif exchange.head.target != b"/seen":
            return serve(self, exchange)
        exchange.respond(text(200, json.dumps(seen).encode()))

    async def count(self):
        await check(self)
        seen["checks"] += 1

    def note(*arguments, **options):
        seen["pauses_s"].append(options["pause_s"])
        return prepare(*arguments, **options)

    Router.serve, memory_keeper.MemoryKeeper.check = inspect, count
    cluster.prepare_pause = note
    memory_keeper.CHECK_S = memory_keeper.GROWTH_S = 0.02
    garbage_collector.SLOW_S = 60  # a busy machine must not cause a freeze
    preload.start = preload.load  # or its modules could count as growth
"""


def list_pauses_after(member: PreludeMember, *paths: str) -> list[float]:
    """Request the paths, with some checks before and after each, and return all pauses so far."""

    def look(path: str = "/seen") -> dict:
        return json.loads(member.request("GET", path).body)

    for path in ("/seen", *paths):
        due = look(path)["checks"] + 10
        wait_until(lambda due=due: look()["checks"] >= due, DEADLINE_S, "the keeper has checked")
    return look()["pauses_s"]


@pytest.mark.interpreted
@pytest.mark.skipif(not os.path.exists("/proc/self/stat"), reason="needs the resident size")
def test_what_start_up_has_frozen_causes_no_full_collection(tmp_path) -> None:
    with PreludeMember(Kind.ETCDPY, tmp_path) as member:
        member.prelude = GROWING
        member.start()
        assert not list_pauses_after(member, "/grow")
        assert len(list_pauses_after(member, "/freeze", "/grow")) == 1


@pytest.mark.interpreted
@pytest.mark.skipif(not os.path.exists("/proc/self/stat"), reason="needs the resident size")
def test_v3_keys_add_little_to_the_expected_pause(tmp_path) -> None:
    with PreludeMember(Kind.ETCDPY, tmp_path, "--max-txn-ops=1000") as member:
        member.prelude = GROWING
        member.start()
        list_pauses_after(member, "/freeze", "/grow")
        with BlockingClient([member.client_url]) as client:
            for group in range(100):
                puts = [{"request_put": {"key": b"%03d/%03d" % (group, n)}} for n in range(1000)]
                request = rpc.TxnRequest(success=puts).SerializeToString()
                response = client.call("/etcdserverpb.KV/Txn", request, timeout_s=DEADLINE_S)
                assert response.status.is_ok
        empty_s, full_s = list_pauses_after(member, "/freeze", "/grow")
        assert full_s - empty_s < 0.01  # as ordinary objects, they would add 0.02


#: A request stops the member as a divergence does, and another counts the replicas that exist.
REPAIRING = """
    import gc, weakref
    from etcdpy.base.errors import DivergedError
    from etcdpy.http.messages.wire import text
    from etcdpy.server.member.member import Member
    from etcdpy.server.router import Router

    members, replicas, made = weakref.WeakSet(), weakref.WeakSet(), []
    start, serve = Member.start, Router.serve

    def note(self, listeners):
        members.add(self)
        replicas.add(self.replica)
        made.append(None)
        gc.freeze()  # as after a slow collection
        return start(self, listeners)

    def inspect(self, exchange):
        if exchange.head.target == b"/repair":
            next(iter(members))._fail(DivergedError("a test has stopped it"))
        elif exchange.head.target != b"/live":
            return serve(self, exchange)
        exchange.respond(text(200, b"%d of %d" % (len(replicas), len(made))))

    Member.start, Router.serve = note, inspect
"""


@pytest.mark.interpreted
def test_a_repaired_member_frees_its_former_state(tmp_path) -> None:
    with PreludeMember(Kind.ETCDPY, tmp_path, "--auto-repair") as member:
        member.prelude = REPAIRING
        member.start()
        assert member.request("GET", "/repair").body == b"1 of 1"
        wait_until(lambda: member.log_text().count("ready to serve") == 2, DEADLINE_S, "the repair")
        assert member.request("GET", "/live").body == b"1 of 2"

"""The driver while its applier needs several turns of the loop for an entry."""

import asyncio
from itertools import pairwise

from tests.consensus.harness import bootstrapped
from tests.consensus.rig import Rig, run


async def new_rig(turns: int) -> Rig:
    """Return one that has begun with the entry `slow`, of which so many turns are left."""
    rig = await Rig(bootstrapped([1])).started()
    rig.collector.slow = {b"slow": turns + 1}
    rig.driver.propose(b"slow")
    await rig.until(lambda: rig.collector.slow[b"slow"] == turns)
    return rig


def test_others_have_their_turn_between_two_of_an_entry() -> None:
    async def main() -> None:
        rig = await new_rig(50)
        turns = [50]
        while rig.driver.is_entry_in_progress:
            await asyncio.sleep(0)
            turns.append(rig.collector.slow[b"slow"])
        assert all(before - after <= 1 for before, after in pairwise(turns))
        assert rig.collector.datas == [b"slow"]
        await rig.driver.stop()

    run(main)


def test_what_comes_meanwhile_is_written_and_applied_after_it() -> None:
    async def main() -> None:
        rig = await new_rig(1 << 40)
        applied = rig.driver.status.applied
        rig.driver.propose(b"next")
        read = rig.read()
        await rig.until(lambda: rig.storage.last_index() == applied + 2)
        assert (rig.driver.status.applied, rig.collector.datas) == (applied, [])
        assert read.result() == applied  # nobody else can have applied more, and told it
        rig.collector.slow[b"slow"] = 1
        await rig.until_applied(2)
        assert rig.collector.datas == [b"slow", b"next"]
        await rig.driver.stop()

    run(main)


def test_a_stop_does_not_wait_for_an_unfinished_entry() -> None:
    async def main() -> None:
        rig = await new_rig(1 << 40)
        await rig.driver.stop()
        assert rig.collector.datas == []
        assert rig.storage.reopened().log[-1].data == b"slow"  # a restart has it

    run(main)

"""Random histories of a member, checked against the writes that were acknowledged.

Each step may be interrupted by a power loss, a kill or a failed operation. The disk must then hold
the acknowledged state, with or without the whole operation that was in progress.
"""

import errno
import os
from contextlib import suppress
from random import Random

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule, run_state_machine_as_test

from etcdpy.base.errors import FatalError
from etcdpy.store.wal.writer import Limits
from tests.sizes.draws import draw_bytes, draw_count
from tests.store.helpers import Member, simulated
from tests.store.simulated_files import SimulatedCrash

steps = st.one_of(
    st.tuples(st.just("extend"), st.integers(1, 6), st.integers(0, 400)),
    st.tuples(st.just("rewrite"), st.integers(1, 4)),
    st.tuples(st.just("snapshot")),
    st.tuples(st.just("install"), st.integers(1, 5)),
    st.tuples(st.just("purge")),
)


class Histories(RuleBasedStateMachine):
    """One member through many restarts."""

    @initialize(
        seed=st.integers(0, 2**32),
        page_bytes=st.sampled_from([512, 1024]),
        limits=st.builds(
            Limits, st.integers(100, 900), st.sampled_from([0, 1, 3]), st.sampled_from([0, 1, 2])
        ),
    )
    def begin(self, seed: int, page_bytes: int, limits: Limits) -> None:
        self.member = Member(simulated(seed, page_bytes), limits)
        self.member.start()

    def apply_step(self, step: tuple[str, *tuple[int, ...]]) -> None:
        name, *arguments = step
        getattr(self.member, name)(*arguments)

    @rule(step=steps)
    def run_step(self, step: tuple[str, *tuple[int, ...]]) -> None:
        self.apply_step(step)

    @rule()
    def restart(self) -> None:
        self.member.stop()
        self.member.start()

    @rule()
    def power_loss_between_steps(self) -> None:
        self.reboot()

    @rule(step=steps, at=st.integers(0, 30), is_kill=st.booleans())
    def crash_within_a_step(
        self, step: tuple[str, *tuple[int, ...]], at: int, is_kill: bool
    ) -> None:
        files = self.member.files
        files.crash_at = files.operation_count + at
        with suppress(SimulatedCrash):
            self.apply_step(step)
        files.crash_at = None
        if is_kill:
            files.kill()
            self.member.start()
        else:
            self.reboot()

    @rule(
        step=steps,
        at=st.integers(0, 30),
        is_kill=st.booleans(),
        number=st.sampled_from([errno.EIO, errno.ENOSPC]),
    )
    def fail_within_a_step(
        self, step: tuple[str, *tuple[int, ...]], at: int, is_kill: bool, number: int
    ) -> None:
        files = self.member.files
        refused_at = files.operation_count + at + 1

        def refuse(name: str, path: str) -> None:
            if files.operation_count == refused_at and name != "close":
                raise OSError(number, os.strerror(number), path)

        files.on_operation = refuse
        error = self.find_error(step)
        assert error is None or "/data" in error
        files.on_operation = None
        if is_kill:
            files.kill()
            self.member.start()
        else:
            self.reboot()

    @rule(step=steps, free_bytes=st.integers(0, 500))
    def fill_the_disk_within_a_step(
        self, step: tuple[str, *tuple[int, ...]], free_bytes: int
    ) -> None:
        files = self.member.files
        files.free_bytes = free_bytes
        error = self.find_error(step)
        assert error is None or "no space left on device" in error
        files.free_bytes = None
        files.kill()
        self.member.start()

    def find_error(self, step: tuple[str, *tuple[int, ...]]) -> str | None:
        """Take the step, and return its error if it failed."""
        try:
            self.apply_step(step)
        except FatalError as error:
            return str(error)
        return None

    def reboot(self) -> None:
        self.member.files = self.member.files.crash()
        self.member.start()

    def teardown(self) -> None:
        if hasattr(self, "member"):
            restart_from_a_new_snapshot(self.member)


def restart_from_a_new_snapshot(member: Member) -> None:
    member.extend(1)
    member.snapshot()
    member.purge()
    index = member.storage.snapshot_meta().index
    member.files = member.files.crash()
    member.start()
    assert member.storage.snapshot_meta().index == index


@pytest.mark.parametrize(
    "seed", [*range(8), *(pytest.param(n, marks=pytest.mark.soak) for n in range(8, 200))]
)
def test_entries_near_the_size_thresholds_survive(seed: int) -> None:
    """The limits are the real ones, except for segments that a few large entries fill."""
    random = Random(seed)
    limits = Limits(
        draw_bytes(random, 4 << 20),
        wals_max=1,
        snapshots_max=1,
        memory_bytes=draw_bytes(random, 4 << 20),
    )
    member = Member(simulated(seed, page_bytes=4096), limits)
    member.start()
    for _ in range(5):
        if random.random() < 0.7:
            member.extend(random.randint(1, 2), draw_bytes(random, 2 << 20))
        else:
            member.extend(draw_count(random, 2_000))
        step = random.choice(["rewrite", "install", "snapshot", "power loss"])
        if step == "power loss":
            member.files = member.files.crash()
            member.start()
        elif step == "snapshot":
            member.snapshot()
            member.purge()
        else:
            getattr(member, step)(1)
    restart_from_a_new_snapshot(member)


@pytest.mark.slow
@pytest.mark.parametrize("examples", [20, pytest.param(60, marks=pytest.mark.soak)])
def test_random_histories(examples: int) -> None:
    chosen = settings(max_examples=examples, stateful_step_count=30)
    run_state_machine_as_test(Histories, settings=chosen)

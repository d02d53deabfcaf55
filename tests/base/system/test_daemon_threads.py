"""`DaemonThreads` behaves as an executor."""

import threading

import pytest

from etcdpy.base.system.daemon_threads import DaemonThreads
from tests.harness.deadlines import DEADLINE_S


def test_jobs_run_in_parallel_up_to_the_limit() -> None:
    together = threading.Barrier(2, timeout=DEADLINE_S)

    def meet() -> int:
        together.wait()
        return threading.get_ident()

    with DaemonThreads("test", 2) as threads:
        futures = [threads.submit(meet) for _ in range(6)]
    assert len({future.result(0) for future in futures}) == 2


def test_a_failed_or_cancelled_job_does_not_stop_the_others() -> None:
    gate = threading.Event()
    ran = []
    with DaemonThreads("test") as threads:
        threads.submit(gate.wait)
        assert threads.submit(ran.append, "cancelled").cancel()
        failed = threads.submit(int, "x", base=10)
        threads.submit(ran.append, "last")
        gate.set()
    assert isinstance(failed.exception(0), ValueError)
    assert ran == ["last"]
    with pytest.raises(RuntimeError, match="shut down"):
        threads.submit(int)

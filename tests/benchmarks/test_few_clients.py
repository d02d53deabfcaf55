"""The busy programs compete with the members, and each case reaches the performance page."""

import contextlib
import os
import shutil
import signal
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import psutil
import pytest

from benchmarks import few_clients, report, wrk
from benchmarks.contenders import Contender
from benchmarks.plan import parse
from benchmarks.samples import rows
from tests.benchmarks.sample_run import PURE, row, run_of
from tests.harness.process import kinds_present

pytestmark = pytest.mark.soak

needs_wrk = pytest.mark.skipif(shutil.which("wrk") is None, reason="needs wrk")


@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.parametrize("kind", kinds_present())
def test_the_members_share_a_session_with_the_busy_programs(kind, size, tmp_path):
    with contextlib.ExitStack() as stack:
        leader = few_clients.start(stack, Contender(kind, kind), size, tmp_path)()
        (program,) = stack.enter_context(few_clients.busy_programs(1))
        assert os.getsid(leader.pid) == os.getsid(program.pid)
    assert not leader.is_running


def test_the_busy_programs_are_killed_after_an_error():
    with pytest.raises(RuntimeError), few_clients.busy_programs(2) as programs:
        raise RuntimeError
    assert [one.returncode for one in programs] == [-signal.SIGKILL] * 2


@needs_wrk
def test_each_traced_request_has_a_new_id_and_wrk_has_its_own_session():
    ids = []
    sessions = set()

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def handle(self):
            sessions.update(
                os.getsid(one.pid) for one in psutil.Process().children() if one.name() == "wrk"
            )
            with contextlib.suppress(ConnectionError):
                super().handle()

        def do_GET(self):
            ids.append(self.headers["X-Request-Id"])
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            for _ in range(2):  # a round must not repeat the IDs of the previous one
                url = f"http://127.0.0.1:{server.server_port}"
                wrk.run(url, 1, 1, wrk.Requests("traced"), has_own_session=True)
        finally:
            server.shutdown()
    assert len(set(ids)) == len(ids)
    assert os.getsid(0) not in sessions


def test_the_pages_have_the_rate_and_the_latency_of_each_case():
    found = [
        row(case.name, unit, 1, 2) for case in few_clients.CASES for unit in ("req/s", "p99 ms")
    ]
    runs = {"few-clients": run_of(*found, build=PURE)}
    rates, latencies = (report.BLOCKS[one](runs) for one in ("few_clients", "few_clients_latency"))
    assert rates.count("(**0.5×**)") == latencies.count("(**2.0×**)") == len(few_clients.CASES)


@needs_wrk
def test_the_selected_cases_succeed_on_each_server():
    cases = ["--case=X-Request-Id", "--case=16 clients, 3 members, 2 busy"]
    plan = parse(["--only=few-clients", "--rounds=1", "--seconds=1", *cases])
    found = [(one.unit, list(one.values)) for one in rows(few_clients.measure(plan))]
    assert found == [("req/s", kinds_present()), ("p99 ms", kinds_present())] * 2

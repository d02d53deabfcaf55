"""Idle connections to any listener leave the file descriptors that the storage needs."""

import socket
from contextlib import ExitStack
from pathlib import Path

from tests.harness.deadlines import DEADLINE_S
from tests.harness.metrics import metrics
from tests.harness.ports import free_port
from tests.harness.process import Kind, Limits, Member, wait_until

OPEN_FILES = 200


def test_idle_metrics_and_peer_connections_do_not_stop_snapshots(tmp_path: Path) -> None:
    metrics_port = free_port()
    options = (f"--listen-metrics-urls=http://127.0.0.1:{metrics_port}", "--snapshot-count=20")
    member = Member(Kind.ETCDPY, tmp_path, *options, limits=Limits(open_files=OPEN_FILES))
    with member.start(), member.connect() as client, ExitStack() as idle:
        assert client.request("GET", "/version").status == 200
        for port in (metrics_port, member.peer_port):
            for _ in range(OPEN_FILES // 2):
                idle.enter_context(socket.create_connection(("127.0.0.1", port)))
        for number in range(60):
            assert client.request("PUT", f"/v2/keys/{number}", {"value": ""}).status == 201
        member.wait_for_log("saved snapshot at index")
        reached = ("etcdpy_limit_reached_total", "peer-connections-max")
        wait_until(
            lambda: metrics(member.client_url)[reached] >= 2, DEADLINE_S, "both limits are reached"
        )
        idle.close()
        assert metrics(f"http://127.0.0.1:{metrics_port}")

"""A password in a URL appears in no log line and no error."""

import logging
from pathlib import Path

import pytest

import etcdpy
from etcdpy.server.settings.flags.discovery import redact_command_line
from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member, run_to_end, wait_until


@pytest.mark.parametrize("logger", ["capnslog", "zap"])
def test_a_member_that_waits_for_discovery_logs_no_password(tmp_path: Path, logger: str) -> None:
    address = f"ann:hunter2@127.0.0.1:{free_port()}"
    with Member(Kind.ETCDPY, tmp_path) as member:
        usual = member.kind.command()
        member.arguments = lambda: [
            *usual,
            f"--listen-client-urls={member.client_url}",
            f"--advertise-client-urls=http://{address}",
            f"--listen-peer-urls={member.peer_url}",
            f"--discovery=http://{address}/token",
            f"--discovery-proxy={address}",
            f"--logger={logger}",
        ]
        member.launch()
        log = member.wait_for_log("retry")
    assert "hunter2" not in log
    assert "http://ann:********@127.0.0.1" in log


@pytest.mark.slow
@pytest.mark.parametrize(
    "words",
    [
        "--discovery=http://ann:hunter2/x@127.0.0.1:1/token",
        "--discovery=http://ann:hunter2#x@127.0.0.1:1/token",
        "--discovery=http://127.0.0.1:1/token --discovery-proxy=ann:hunter2/x@127.0.0.1:1",
        "--discovery-token=a --discovery-endpoints=ftp://ann:hunter2@127.0.0.1:1",
        "--advertise-client-urls=http://ann:hunter2@127.0.0.1",
    ],
)
def test_an_error_about_a_url_omits_its_password(tmp_path: Path, words: str) -> None:
    url = f"http://127.0.0.1:{free_port()}"
    code, lines = run_to_end(
        Kind.ETCDPY,
        tmp_path,
        f"--listen-client-urls={url}",
        f"--advertise-client-urls={url}",
        f"--listen-peer-urls=http://127.0.0.1:{free_port()}",
        *words.split(),
    )
    assert code != 0
    assert "hunter2" not in "\n".join(lines)


def test_the_host_of_an_embedded_server_gets_no_password(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "etcdpy")
    server = etcdpy.Server(discovery=f"http://ann:hunter2@127.0.0.1:{free_port()}/token")
    try:
        server.start(wait=False)
        wait_until(lambda: "retry" in caplog.text, DEADLINE_S, "discovery fails")
    finally:
        server.stop()
    assert "hunter2" not in repr([vars(record) for record in caplog.records])


@pytest.mark.parametrize(
    "word", ["--discovery-proxy=ann:hunter2@host", "--discovery-endpoints=http://ann:hunter2@host"]
)
def test_the_process_title_has_no_password(word: str) -> None:
    assert "hunter2" not in " ".join(redact_command_line([word, *word.split("=")]))

"""The command line of `etcdpy grpc-proxy`: it has all of etcd's flags, and etcd's errors.

Source: spec/v3/gateway.md section 6.
"""

import re
import subprocess
from dataclasses import fields
from pathlib import Path

import pytest

from etcdpy.cli import main
from etcdpy.cli.serve import grpc_proxy_command as command
from etcdpy.server.proxy.grpc.settings import Settings
from tests.harness.deadlines import DEADLINE_S
from tests.harness.originals import find_original

pytestmark = pytest.mark.usefixtures("restored_logging")


@pytest.fixture
def started(monkeypatch: pytest.MonkeyPatch) -> list[Settings]:
    """The settings of each proxy that the command would have started."""
    found: list[Settings] = []

    def start(settings: Settings) -> int:
        found.append(settings)
        return 0

    monkeypatch.setattr(command, "_start", start)
    return found


def test_the_help_shows_every_flag_and_each_has_a_setting(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert main.main(["grpc-proxy", "start", "--help"]) == 0
    shown = re.findall(r"^ +--([a-z-]+)", capsys.readouterr().out, re.MULTILINE)
    assert sorted(shown) == sorted(command.FLAGS)
    named = {flag.field for flag in command.FLAGS.values()}
    assert named == {field.name for field in fields(Settings)}


def test_flags_are_read(started: list[Settings]) -> None:
    args = "--endpoints a:1,b:2 --namespace=x/ --resolver-prefix r --resolver-ttl 5 --auto-tls"
    more = "--grpc-keepalive-interval 1m --max-send-bytes 7 --max-concurrent-streams 9"
    assert main.main(["grpc-proxy", "start", *args.split(), *more.split()]) == 0
    expected = Settings(
        endpoints=("a:1", "b:2"),
        namespace="x/",
        resolver_prefix="r",
        resolver_ttl_s=5,
        auto_tls=True,
        grpc_keepalive_interval_s=60.0,
        max_send_bytes=7,
        max_concurrent_streams=9,
    )
    assert started == [expected]


ETCD = find_original("etcd")

#: Command lines that are rejected before any socket or file is opened.
REJECTED = [
    "--resolver-prefix a",
    "--resolver-ttl 3",
    "--resolver-prefix a --resolver-ttl 3 --advertise-client-url=",
    "--listen-addr 127.0.0.1:99999",
]
BAD_TLS_VERSIONS = [
    "--tls-min-version TLS1.1",
    "--tls-max-version TLS1.4",
    "--tls-min-version TLS1.3 --tls-max-version TLS1.2",
    "--tls-min-version TLS1.3 --listen-cipher-suites TLS_RSA_WITH_AES_128_CBC_SHA",
]


@pytest.mark.live
@pytest.mark.parametrize(
    "args",
    [
        *REJECTED,
        *(pytest.param(one, marks=pytest.mark.etcd_since("3.5.30")) for one in BAD_TLS_VERSIONS),
    ],
)
def test_invalid_flags_get_etcds_error_messages(
    args: str, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    assert main.main(["grpc-proxy", "start", *args.split()]) == 1
    real = subprocess.run(
        [str(ETCD), "grpc-proxy", "start", *args.split()],
        capture_output=True,
        text=True,
        check=False,
        cwd=tmp_path,
        timeout=DEADLINE_S,
    )
    assert (capsys.readouterr().err, real.returncode) == (real.stderr, 1)


@pytest.mark.parametrize(
    ("args", "reason"),
    [
        ("--experimental-leasing-prefix l", "--experimental-leasing-prefix is not supported"),
        ("--auto-tls --self-signed-cert-validity 0", "selfSignedCertValidity is invalid"),
        ("--tls-min-version TLS1.1", "tls-min-version is invalid: unexpected TLS version"),
        ("--tls-min-version TLS1.3 --tls-max-version TLS1.2", "is greater than max version"),
        ("--endpoints nowhere --listen-addr 127.0.0.1:0", "missing port in address nowhere"),
    ],
)
def test_unusable_settings_are_rejected_with_a_message(
    capsys: pytest.CaptureFixture[str], args: str, reason: str
) -> None:
    assert main.main(["grpc-proxy", "start", *args.split()]) == 1
    assert reason in capsys.readouterr().err


def test_the_example_in_the_help_is_a_valid_command(
    started: list[Settings], capsys: pytest.CaptureFixture[str]
) -> None:
    assert main.main(["grpc-proxy", "start", "--help"]) == 0
    example = capsys.readouterr().out.partition("\nExample:\n")[2]
    assert main.main(example.split()[1:]) == 0
    assert [settings.endpoints for settings in started] == [("10.0.0.1:2379", "10.0.0.2:2379")]

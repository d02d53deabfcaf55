"""The command line of `etcdpy gateway`. tests/conformance compares its errors with etcd's.

Source: spec/v2/cluster.md section 10.
"""

import pytest

from etcdpy.cli import main
from etcdpy.cli.serve import tcp_gateway as command
from etcdpy.server.proxy.tcp_gateway.startup import Settings

pytestmark = pytest.mark.usefixtures("restored_logging")


@pytest.fixture
def started(monkeypatch: pytest.MonkeyPatch) -> list[Settings]:
    """The settings of each gateway that the command would have started."""
    found: list[Settings] = []

    def start(settings: Settings) -> int:
        found.append(settings)
        return 0

    monkeypatch.setattr(command, "_start", start)
    return found


def test_the_defaults_are_etcds(started: list[Settings]) -> None:
    assert main.main(["gateway", "start"]) == 0
    assert started == [Settings("127.0.0.1:23790", ("127.0.0.1:2379",), retry_delay_s=60.0)]


def test_every_flag_is_read(started: list[Settings]) -> None:
    args = "--endpoints a:1,b:2 start --endpoints=c:3 --listen-addr x:1 word --retry-delay 1m30s"
    more = "--discovery-srv d --discovery-srv-name n --insecure-discovery --trusted-ca-file f"
    assert main.main(["gateway", *args.split(), *more.split()]) == 0
    assert started == [Settings("x:1", ("a:1", "b:2", "c:3"), "d", "n", True, "f", 90.0)]


def test_arguments_after_two_dashes_are_not_flags(started: list[Settings]) -> None:
    assert main.main(["gateway", "start", "--insecure-discovery=false", "--", "--bogus"]) == 0
    assert started == [Settings()]


@pytest.mark.parametrize("args", [[], ["help"], ["--help"], ["-h"]])
def test_without_a_subcommand_the_help_is_shown(
    started: list[Settings], capsys: pytest.CaptureFixture[str], args: list[str]
) -> None:
    assert main.main(["gateway", *args]) == 0
    assert "start       start the gateway" in capsys.readouterr().out
    assert not started


def test_a_delay_cannot_be_negative(
    started: list[Settings], capsys: pytest.CaptureFixture[str]
) -> None:
    """etcd would retry without a pause."""
    assert main.main(["gateway", "start", "--retry-delay=-1s"]) == 1
    args = 'invalid argument "-1s" for "--retry-delay" flag: must not be negative'
    assert capsys.readouterr().err.endswith(args)
    assert not started


def test_a_multi_line_endpoint_list_is_rejected(
    started: list[Settings], capsys: pytest.CaptureFixture[str]
) -> None:
    assert main.main(["gateway", "start", "--endpoints=a:1\nb:2"]) == 1
    assert capsys.readouterr().err.endswith("must be one line, with commas between the values")
    assert not started


def test_an_error_prints_no_traceback(capsys: pytest.CaptureFixture[str]) -> None:
    assert main.main(["gateway", "start", "--endpoints=127.0.0.1:0"]) == 1
    assert capsys.readouterr().out == 'error parsing endpoint "127.0.0.1:0"'


def test_the_example_in_the_help_is_a_valid_command(
    started: list[Settings], capsys: pytest.CaptureFixture[str]
) -> None:
    assert main.main(["gateway", "start", "--help"]) == 0
    example = capsys.readouterr().out.partition("\nExample:\n")[2]
    assert main.main(example.split()[1:]) == 0
    assert [settings.endpoints for settings in started] == [("10.0.0.1:2379", "10.0.0.2:2379")]

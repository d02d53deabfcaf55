"""Every etcd flag is supported, ignored or rejected, and invalid values get etcd's errors.

Source: spec/v2/config.md sections 1 to 3, 6 and 7.
"""

import contextlib
import io
import re
import subprocess
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from etcdpy.cli import main
from etcdpy.cli.serve import member_process
from etcdpy.server.settings.config import FIELDS, Config
from etcdpy.server.settings.definitions import declared_settings
from etcdpy.server.settings.flags.discovery import DiscoverySettings
from etcdpy.server.settings.flags.ignored import NO_EFFECT_FLAGS
from etcdpy.server.settings.sources import IGNORED_FLAGS
from tests.conformance.normalising import of_any_release
from tests.harness.client import Connection
from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import (
    AS_3_5,
    ROOT,
    Kind,
    Launcher,
    Member,
    run_to_end,
    tied_to_parent,
    wait_until,
)
from tests.harness.reference import Trait, as_plain, comparable, lacks
from tests.server.settings.etcd_files import ETCD_SAMPLE

SPEC = ROOT / "tests/conformance/spec" / "v2" / "config.md"
#: Flags that only etcdpy has.
OWN = {field.flag for field in FIELDS if field.is_own}
#: Flags added in etcd 3.6, which is not available for comparison.
FROM_3_6 = {
    "experimental-warning-unary-request-duration",
    "feature-gates",
    "max-learners",
    *(setting.flag for setting in declared_settings(DiscoverySettings)),
}
#: Flags added in etcd 3.5.
NEWER = {
    "enable-log-rotation",
    "experimental-compact-hash-check-enabled",
    "experimental-compact-hash-check-time",
    "experimental-compaction-sleep-interval",
    "experimental-snapshot-catchup-entries",
    "listen-client-http-urls",
    "raft-read-timeout",
    "raft-write-timeout",
    "self-signed-cert-validity",
    "socket-reuse-address",
    "socket-reuse-port",
}
#: Flags of other releases of etcd that the help of 3.5 may not list.
UNLISTED = {"debug", "log-format", "log-package-levels"}
#: Flags of etcd 2.3 that 3.4 does not know either.
OLD = {
    "addr",
    "bind-addr",
    "ca-file",
    "experimental-auto-compaction-retention",
    "experimental-gRPC-addr",
    "experimental-v3demo",
    "peer-addr",
    "peer-bind-addr",
    "peer-ca-file",
    "peers",
    "peers-file",
}
SUPPORTED = {field.flag for field in FIELDS} | {"config-file", "version"}

pytestmark = [
    pytest.mark.live,
    pytest.mark.usefixtures("restored_logging"),
]


def run(kind: Kind, directory: Path, flags: Sequence[str]) -> tuple[int, str, str]:
    """Return the exit code, stdout, and the first line on stderr that is not a logging warning."""
    result = subprocess.run(
        tied_to_parent([*kind.command(), *flags]),
        env=Member(kind, directory).environment(),
        cwd=directory,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    output = comparable(as_plain(result.stderr).splitlines())
    lines = [line for line in output if line and "[WARNING]" not in line]
    return result.returncode, result.stdout, lines[0] if lines else ""


def test_every_flag_of_etcd_is_supported_or_listed_as_ignored(tmp_path: Path) -> None:
    _, out, _ = run(Kind.ETCD, tmp_path, ["--help"])
    theirs = set(re.findall(r"^ +--([a-z0-9-]+)", out, re.MULTILINE))
    assert len(theirs) >= 80
    assert theirs - SUPPORTED - set(NO_EFFECT_FLAGS) - set(IGNORED_FLAGS) == set()


def test_a_setting_is_marked_as_our_own_unless_etcd_has_it(tmp_path: Path) -> None:
    """Beside a configuration file, a member ignores only etcd's settings without an error."""
    if lacks(Trait.NEW_FLAGS):
        pytest.skip("the help of etcd 3.4 leaves out many of its flags")
    _, out, _ = run(Kind.ETCD, tmp_path, ["--help"])
    theirs = set(re.findall(r"^ +--([a-z0-9-]+)", out, re.MULTILINE))
    assert OWN & theirs == set()
    unlisted = {field.flag for field in FIELDS} - OWN - theirs - FROM_3_6 - NEWER
    assert unlisted <= UNLISTED, "add is_own=True to the setting"


def test_etcds_defaults_are_accepted_and_equal_ours(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    configs: list[Config] = []
    monkeypatch.chdir(tmp_path)

    def record_config(config: Config) -> int:
        configs.append(config)
        return 0

    monkeypatch.setattr(member_process, "run", record_config)
    _, out, _ = run(Kind.ETCD, tmp_path, ["--help"])
    given = dict(re.findall(r"^ +--([a-z0-9-]+) '?([^'\n]+)'?$", out, re.MULTILINE))
    given |= {"data-dir": "default.etcd", "max-concurrent-streams": str(2**32 - 1)}
    flags = [f"--{flag}={value}" for flag, value in given.items()]
    assert len(flags) > 45
    assert main.main(flags) == 0
    # etcdpy has different defaults for these; docs/reference/differences.md gives the reasons.
    expected = Config(
        cors=("*",),
        enable_v2=False,
        pre_vote=given["pre-vote"] == "true",
        logger=given["logger"],
        experimental_compaction_batch_limit=1000,
        experimental_compaction_sleep_interval=given.get(
            "experimental-compaction-sleep-interval", "0s"
        ),
    )
    assert [vars(config) for config in configs] == [vars(expected)]


def test_every_flag_in_the_specification_is_accounted_for() -> None:
    section = SPEC.read_text().partition("## 2. Flags")[2].partition("## 3.")[0]
    cells = [line.split("|")[1] for line in section.splitlines() if line.startswith("| `")]
    rows = [re.sub(r"\([^)]*\)", "", cell) for cell in cells]
    named = {flag for row in rows for flag in re.findall(r"`([a-z][A-Za-z0-9-]+)`", row)}
    assert len(named) > 80
    assert named - SUPPORTED - set(NO_EFFECT_FLAGS) - set(IGNORED_FLAGS) - OLD == set()


def invalid_command_lines() -> list[list[str]]:
    """Return command lines that each have one invalid flag value."""
    texts = {"list", "text", "list of hosts"}
    kinds = {setting.flag: setting.value_type.name for setting in FIELDS}
    unknown = OWN | FROM_3_6 | (NEWER if lacks(Trait.NEW_FLAGS) else {"debug"})
    lines = [
        [f"--{flag}=\tx"]
        for flag, kind in kinds.items()
        if kind not in texts and flag not in unknown
    ]
    typed = [
        "quota-backend-bytes",
        "backend-batch-interval",
        "backend-batch-limit",
        "max-txn-ops",
        "max-concurrent-streams",
        "grpc-keepalive-timeout",
        "enable-grpc-gateway",
        "initial-election-tick-advance",
        "experimental-compaction-batch-limit",
    ]
    lines += [[f"--{flag}=x"] for flag in typed]
    lines += [[f"--{flag}=x"] for flag in sorted(OLD)]
    lines += [["--max-snapshots=-1"], ["--max-wals", "18446744073709551616"]]
    lines += [
        ["--max-concurrent-streams=4294967296"],
        ["--backend-batch-limit=9223372036854775808"],
    ]
    lines += [["--backend-batch-interval=5"], ["--enable-grpc-gateway=maybe"], ["--cors="]]
    lines += [["--auto-compaction-mode=x"], ["--experimental-enable-lease-checkpoint-persist"]]
    lines += [["--cors=foo"], ["--cors=http://a.com"], ["--cors=*,http://x:1"]]
    lines += [["--listen-metrics-urls=http://a.com:1"], ["--listen-metrics-urls=foo"]]
    return lines


@pytest.mark.slow
@pytest.mark.parametrize("stride", [5, pytest.param(1, marks=pytest.mark.soak)])
def test_invalid_values_get_etcds_error_messages(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, stride: int
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(member_process, "run", lambda config: 0)
    monkeypatch.setattr("sys.argv", ["etcd"])  # errors name the command that was typed
    lines = invalid_command_lines()[::stride]
    with ThreadPoolExecutor(2) as pool:
        theirs = list(pool.map(lambda line: run(Kind.ETCD, tmp_path, line), lines))
    differing = {}
    for line, (code, _, output) in zip(lines, theirs, strict=True):
        expected = (code, output.rpartition(" | ")[2])
        found = run_in_process(line)
        if found != expected or code == 0:
            differing[" ".join(line)] = (found, expected)
    assert not differing


REJECTED_AT_STARTUP = [
    "--auto-compaction-retention=x",
    "--auto-compaction-retention=-1",
    "--auto-compaction-retention=1d2h",
    "--auto-compaction-retention=1h2",
    "--auth-token=x",
    "--auth-token=simple,a",
    "--auth-token=simple,a=b,a=c",
    "--auth-token=jwt",
    "--auth-token=jwt,sign-method=RS1",
    "--auth-token=jwt,sign-method=RS256",
    "--auth-token=jwt,sign-method=HS256,pub-key=/dev/null",
    "--auth-token=jwt,sign-method=ES256,ttl=5",
]


@pytest.mark.slow
def test_invalid_configurations_get_etcds_startup_errors(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(member_process, "run", lambda config: 0)
    anywhere = "http://127.0.0.1:0"
    places = [f"--listen-peer-urls={anywhere}", f"--listen-client-urls={anywhere}"]
    places += ["--advertise-client-urls=http://127.0.0.1:1"]
    for flag in REJECTED_AT_STARTUP:
        code, (*_, output) = run_to_end(Kind.ETCD, tmp_path, flag, *places)
        assert code == 1
        found = io.StringIO()
        with contextlib.redirect_stderr(found):
            assert main.main([flag, *places]) == 1, flag
        ours = [line for line in found.getvalue().splitlines() if " hint: " not in line][-1]
        assert ours.partition(" | ")[2] == output.partition(" | ")[2], flag
        assert " C | " in ours


def run_in_process(flags: list[str]) -> tuple[int, str]:
    """Run our command with `flags` in this process, and return its outcome."""
    output = io.StringIO()
    with contextlib.redirect_stderr(output):
        code = main.main(flags)
    lines = [line for line in output.getvalue().splitlines() if line and " W | " not in line]
    return code, lines[0].rpartition(" | ")[2]


def test_the_settings_of_etcds_sample_file_start_a_member(tmp_path: Path) -> None:
    peer, client = (f"http://localhost:{free_port()}" for _ in range(2))
    sample = tmp_path / "etcd.conf.yml"
    sample.write_text(ETCD_SAMPLE.format(peer=peer, client=client))
    with FileMember(Kind.ETCDPY, tmp_path, sample, client) as member:
        member.launch()
        member.wait_ready()
        assert (tmp_path / "default.etcd").is_dir()


class FileMember(Member):
    """A member that reads its settings from a configuration file."""

    def __init__(self, kind: Kind, directory: Path, path: Path, client_url: str) -> None:
        super().__init__(kind, directory)
        self._path = path
        self._url = client_url

    @property
    def client_url(self) -> str:
        return self._url

    def arguments(self) -> list[str]:
        return [*self.kind.command(), "--config-file", str(self._path)]


def test_cors_host_allowlist_and_metrics_flags_behave_as_in_etcd(tmp_path: Path) -> None:
    responses = []
    for kind in Kind:
        port = free_port()
        launcher = Launcher(kind, tmp_path / kind)
        member = launcher(
            "--cors=http://a:1,http://b:2",
            "--host-whitelist=127.0.0.1,good",
            f"--listen-metrics-urls=http://127.0.0.1:{port}",
            *([AS_3_5] if kind is Kind.ETCDPY else []),
        )
        with member:
            member.start()
            responses.append([*request_with_origins_and_hosts(member), *request_metrics(port)])
    assert responses[0] == responses[1]
    assert {status for status, *_ in responses[0]} == {200, 404, 405, 421}


def request_with_origins_and_hosts(member: Member) -> list[tuple[int, dict[str, str], str]]:
    shown = []
    with Connection(member.client_url) as connection:
        for method in ("GET", "OPTIONS"):
            for host in ("good", "good:1", "GOOD", "evil.com", "evil.com:80"):
                for origin in ("", "http://a:1"):  # only etcd serves origins that are not listed
                    headers = {"Host": host} | ({"Origin": origin} if origin else {})
                    response = connection.request(method, "/version", headers=headers)
                    kept = {
                        name: value
                        for name, value in response.headers.items()
                        if name.startswith(("access-control", "x-content", "content", "vary"))
                    }
                    shown.append((response.status, kept, of_any_release(response.body.decode())))
    return shown


def request_metrics(port: int) -> list[tuple[int, dict[str, str], str]]:
    shown = []
    with Connection(f"http://127.0.0.1:{port}") as connection:
        wait_until(lambda: connection.request("GET", "/health").status == 200, DEADLINE_S, "health")
        for method, path in (
            ("GET", "/health"),
            ("OPTIONS", "/health"),
            ("GET", "/version"),
            ("GET", "/v2/keys"),
        ):
            response = connection.request(method, path, headers={"Origin": "http://a:1"})
            kept = {n: v for n, v in response.headers.items() if n.startswith("access-control")}
            shown.append((response.status, kept, of_any_release(response.body.decode())))
    return shown

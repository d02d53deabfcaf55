"""What a new user's first commands and usual mistakes print: each dead end says what to do next."""

import os
import pty
import re
import select
import socket
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest

from etcdpy import Client
from etcdpy.server.settings.sources import VALUE_TYPES
from tests.cli.etcdctl.terminal import run_on_terminal
from tests.conformance import corrections
from tests.harness import commands
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import QUICK, wait_for_reason
from tests.harness.ports import free_port
from tests.harness.process import ROOT, BareMember, Kind, Member, run_to_end, wait_until
from tests.harness.timers import STEADY

READY = " is ready at "
EXAMPLE = (ROOT / "config.example.yml").read_text()


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("first")) as one:
        yield one.start()


def with_free_ports(text: str) -> str:
    text = re.sub("(?m)^(listen-peer-urls.*):2380", rf"\1:{free_port()}", text)
    return text.replace(":2379", f":{free_port()}")


def log_of_file(directory: Path, text: str, *flags: str, **environ: str) -> str:
    """Return the log of a member that has started from a configuration file."""
    (directory / "c.yml").write_text(text)
    with BareMember(Kind.ETCDPY, directory, "--config-file=c.yml", *flags) as one:
        usual = one.environment()
        one.environment = lambda: usual | environ
        one.launch()
        wait_until(lambda: READY in one.log_text() or one.has_died, DEADLINE_S, "the start")
        assert one.is_running, one.log_tail()
        return one.log_text()


def warnings_of(log: str) -> list[str]:
    return [text for text in re.findall(r" W \| \S+ (.*)", log) if "no data-dir" not in text]


# The end of the start


def test_the_start_ends_with_a_command_that_works(member: Member) -> None:
    log = member.wait_for_log(READY)
    line = log.splitlines()[-1]
    assert f"{READY}{member.client_url} | console: off (--enable-console) | try: curl " in line
    assert "\x1b" not in log
    command = line.partition("try: ")[2]
    done = subprocess.run(
        ["sh", "-c", command], capture_output=True, timeout=DEADLINE_S, check=True
    )
    assert done.stdout == b"hello"


def test_without_v2_the_line_has_another_command_and_the_404_names_the_flag(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path, "--enable-v2=false", "--enable-console") as one:
        one.launch()
        url = one.client_url
        assert f"console: {url}/ui/ | try: curl {url}/health\n" in one.wait_for_log(READY)
        response = one.request("GET", "/v2/keys/x")
    assert (response.status, response.body.decode().splitlines()) == (
        404,
        [
            "404 page not found",
            "The v2 API is off. Start the member with --enable-v2=true, or use v3.",
        ],
    )


def on_terminal(one: Member, until: str) -> str:
    """Return what a member writes to a terminal, up to `until`."""
    ours, theirs = pty.openpty()
    environment = one.environment() | {"TERM": "xterm", "NO_COLOR": ""}
    text = ""
    deadline_s = time.monotonic() + DEADLINE_S
    with subprocess.Popen(one.arguments(), stderr=theirs, env=environment) as process:
        try:
            while not re.search(until, text):
                assert time.monotonic() < deadline_s, text
                if select.select([ours], [], [], 0.1)[0]:
                    text += os.read(ours, 65536).decode()
        finally:
            process.kill()
            os.close(ours)
            os.close(theirs)
    return text


@pytest.mark.slow
def test_on_a_terminal_the_line_stands_out(tmp_path: Path) -> None:
    text = on_terminal(Member(Kind.ETCDPY, tmp_path), rf"{READY}.*\n")
    assert re.search(rf"\n\r\n\x1b\[1metcdpy \S+{READY}.*\x1b\[0m", text)


# Paths without a route


@pytest.mark.parametrize(
    ("path", "word"),
    [("/", "/v2/keys/KEY"), ("/keys/x", "/v2/raw/KEY"), ("/ui", "is off"), ("/ui/", "is off")],
)
def test_a_404_has_a_second_line(member: Member, path: str, word: str) -> None:
    response = member.request("GET", path)
    first, second = response.body.decode().splitlines()
    assert (response.status, first) == (404, "404 page not found")
    assert word in second


def test_the_peer_port_sends_a_client_to_the_other_one(member: Member) -> None:
    done = subprocess.run(
        ["curl", "-s", f"{member.peer_url}/v2/keys/x"], capture_output=True, text=True, check=True
    )
    assert done.stdout == corrections.WRONG_PORT


# Help


def test_the_first_screen_of_the_help_has_the_commands_and_ten_flags(tmp_path: Path) -> None:
    code, lines = run_to_end(Kind.ETCDPY, tmp_path, "help")
    screen = "\n".join(lines[:36]).partition("All flags follow")[0]
    flags = re.findall(r"^  --([\w-]+)", screen, re.MULTILINE)
    assert (code, len(flags)) == (0, 10)
    assert set(flags) <= set(VALUE_TYPES)
    assert {"play", "import", "recover", "verify"} <= set(screen.split())


@pytest.mark.slow
@pytest.mark.parametrize("command", ["play", "snapshot restore", "backup log", "gateway start"])
def test_help_takes_a_command(tmp_path: Path, command: str) -> None:
    code, lines = run_to_end(Kind.ETCDPY, tmp_path, "help", *command.split())
    assert code == 0
    assert any(line.startswith(f"  etcdpy {command}") for line in lines)


# Errors

MISTAKES = {
    "--datadir x": "did you mean --data-dir?",
    "--data_dir=x": "did you mean --data-dir?",
    "--port 1": "did you mean --listen-client-urls and --advertise-client-urls?",
    "--listen-client-urls 127.0.0.1:1": "http://HOST:PORT",
    "--listen-client-urls localhost:1": "http://HOST:PORT",
    "--listen-client-urls http://127.0.0.1": "http://HOST:PORT",
    "--listen-client-urls http://127.0.0.1:1/": "without a slash",
    "--listen-client-urls http://127.0.0.1:1": "add --advertise-client-urls",
    "--listen-peer-urls http://db1:1": "0.0.0.0",
    "--enable-console true": "--FLAG=true",
    "--enable-console=yes": "true or false",
    "--config c.yml": "etcdpy --config-file c.yml",
    "--quota-bytes 8GB": "a whole number of bytes",
    "--log-level verbose": "debug, info, warn",
    "get key": "etcdctl",
    "paly": "did you mean 'etcdpy play'?",
    "start": "etcdpy --help",
    "instal": "did you mean 'etcdpy install'?",
}


@pytest.mark.slow
@pytest.mark.parametrize("words", MISTAKES)
def test_a_mistake_gets_a_few_lines_with_its_remedy(tmp_path: Path, words: str) -> None:
    code, lines = run_to_end(Kind.ETCDPY, tmp_path, *words.split())
    (hint,) = [line for line in lines[1:] if "hint: " in line]
    assert code in (1, 2)
    assert len(lines) <= 3
    assert MISTAKES[words] in hint


@pytest.mark.parametrize(
    ("cluster", "remedy"),
    [
        ("other={}", "set --name to one of the names"),
        ("m1=http://127.0.0.1:1", "the same peer URL"),
        ("default=http://localhost:2380", "set --initial-cluster to default=http://127.0.0.1:"),
        ("{}", "NAME=http://HOST:PEER_PORT"),
    ],
)
def test_a_wrong_initial_cluster_gets_its_remedy(tmp_path: Path, cluster: str, remedy: str) -> None:
    with Member(Kind.ETCDPY, tmp_path) as one:
        one.options = ("--initial-cluster", cluster.format(one.peer_url))
        one.name = "default" if cluster.startswith("default") else one.name
        one.launch()
        assert one.wait_exit() == 1
        assert remedy in one.log_text().splitlines()[-1]


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["client", "peer"])
def test_a_port_in_use_is_reported_once_with_its_flag(tmp_path: Path, kind: str) -> None:
    one = Member(Kind.ETCDPY, tmp_path)
    with socket.create_server(("127.0.0.1", getattr(one, f"{kind}_port"))):
        text = on_terminal(one, r"hint: .*\n")
        one.launch()
        assert one.wait_exit() == 1
    assert text.count("address already in use") == 1
    assert f"choose another port with --listen-{kind}-urls" in text
    assert '"level":"fatal"' in one.log_text()  # for scripts


def test_a_second_member_on_one_directory_says_at_once_what_it_waits_for(member, tmp_path) -> None:
    with Member(Kind.ETCDPY, tmp_path, data_dir=member.data_dir) as second:
        second.launch()
        assert "waiting for it to exit" not in second.wait_for_log("another --data-dir")


# A member without a quorum


@pytest.mark.slow
def test_the_first_of_three_members_says_why_it_does_not_respond(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, *STEADY) as cluster, ThreadPoolExecutor() as pool:
        first, *others = cluster.all
        for one in cluster.all:
            one.peers = [f"{peer.name}={peer.advertised_peer_url}" for peer in cluster.all]
        first.launch()
        first.wait_for_log("now serving peer/client/metrics")
        health = pool.submit(first.request, "GET", "/health", None, 2 * DEADLINE_S)
        put = pool.submit(first.request, "PUT", "/v2/keys/a", {"value": "1"}, 2 * DEADLINE_S)
        wait_for_reason(first, "start the other members")
        first.wait_for_log("start the other members")
        for other in others:
            other.launch()
        assert (health.result().status, put.result().status) == (200, 201)

        for one in cluster.all:
            one.kill()
        first.launch()
        wait_for_reason(first, "start or reconnect")
        first.wait_for_log("start or reconnect")


@pytest.mark.slow
def test_a_request_waits_out_a_normal_start(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as one:
        # It listens for former peers for longer than the request timeout.
        one.constants = {"etcdpy.server.member.admission.LISTEN_MS": 8_000}
        one.launch()
        one.wait_for_log("now serving peer/client/metrics")
        assert one.request("PUT", "/v2/keys/a", {"value": "1"}, DEADLINE_S).status == 201


# Edits of the example file


def test_the_example_begins_with_a_dozen_settings_and_starts_without_a_warning(tmp_path) -> None:
    head = EXAMPLE.split("# --- ")[1]
    assert len(re.findall(r"^(?:# )?[a-z-]+: (?:'.*'|\S+)$", head, re.MULTILINE)) == 12
    assert warnings_of(log_of_file(tmp_path, with_free_ports(EXAMPLE))) == []


def is_undecided(member: Member) -> bool:
    """Return whether a member says that it waits, and check that it has created no cluster."""
    log = member.log_text()
    assert "starting member" not in log
    return "waits to join" in log


@pytest.mark.slow
@pytest.mark.parametrize("has_data", [False, True])
def test_the_examples_cluster_starts(tmp_path: Path, has_data: bool) -> None:
    block = EXAMPLE.partition("# --- A cluster of three")[2].partition("\n#\n# name:")[2]
    lines = re.sub("(?m)^# ", "", "name:" + block.partition("\n\n")[0]).splitlines(keepends=True)
    own = "".join(lines[:5])
    shared = "".join(lines[5:])
    ports = {f"10.0.0.{n}:{port}": free_port() for n in "123" for port in (2379, 2380)}
    with ExitStack() as stack:
        members = []
        for n in "123":
            text = own.replace("node1", f"node{n}").replace(".1:", f".{n}:") + shared
            for address, port in ports.items():
                text = text.replace(address, f"127.0.0.1:{port}")
            (machine := tmp_path / n).mkdir()
            (machine / "c.yml").write_text(text)
            (machine / "join-token").write_text("0123456789abcdef" * 4)
            one = stack.enter_context(BareMember(Kind.ETCDPY, machine, "--config-file=c.yml"))
            one.client_port = ports[f"10.0.0.{n}:2379"]
            one.constants |= QUICK
            members.append(one)
        if has_data:
            with Member(Kind.ETCDPY, tmp_path, data_dir=tmp_path / "1/default.etcd") as single:
                assert single.start().request("PUT", "/v2/keys/a", {"value": "1"}).status == 201
        for one in members[1:]:  # the empty majority must not create a cluster of its own
            one.launch()
        for one in members[1:]:
            wait_until(partial(is_undecided, one), DEADLINE_S, "a first attempt to join")
        members[0].launch()
        for one in members:
            assert " W | etcdmain: starting with" not in one.wait_for_log(READY)
        with Client(members[0].client_url, timeout=DEADLINE_S) as client:

            def voters() -> list[str]:
                return sorted(one.name for one in client.members.list() if not one.is_learner)

            wait_until(lambda: voters() == ["node1", "node2", "node3"], DEADLINE_S, "three voters")
        for one in members:
            assert one.request("GET", "/v2/keys/a?quorum=true").status == (200 if has_data else 404)


def test_a_tilde_in_the_data_directory_is_explained(tmp_path: Path) -> None:
    text = with_free_ports(EXAMPLE) + "data-dir: ~/x\n"
    assert warnings_of(log_of_file(tmp_path, text, HOME="/ann")) == [
        f"--data-dir ~/x is not expanded, so the data is in {tmp_path}/~/x; stop the member, move"
        " that directory, and give its full path, such as /ann/x"
    ]


def test_a_new_name_points_to_the_old_data(tmp_path: Path) -> None:
    text = with_free_ports(EXAMPLE)
    log_of_file(tmp_path, text)
    text = text.replace("name: 'default'", "name: 'mine'")
    (warning,) = warnings_of(log_of_file(tmp_path, text))
    assert warning.startswith("starting with an empty store in ./mine.etcd")
    assert warning.endswith("set --data-dir to default.etcd")
    log = log_of_file(tmp_path, text + "data-dir: default.etcd\n")
    assert "restarting member" in log
    assert "empty store" not in log


def test_what_a_file_overrides_is_named(tmp_path: Path) -> None:
    text = with_free_ports(EXAMPLE) + "port: 1\n"
    log = log_of_file(tmp_path, text, "--snapshot-count=5", ETCD_NAME="a")
    port, ignored = warnings_of(log)
    assert port.endswith('did you mean "listen-client-urls" and "advertise-client-urls"?')
    assert ignored.startswith("ignoring --snapshot-count, ETCD_NAME: ")
    assert ignored.endswith("move these settings into c.yml")


def test_a_listen_url_without_its_advertised_url_is_explained(tmp_path: Path) -> None:
    text = re.sub("(?m)^advertise-client-urls.*", "", with_free_ports(EXAMPLE))
    (warning,) = warnings_of(log_of_file(tmp_path, text))
    assert "change --advertise-client-urls together with --listen-client-urls" in warning


def test_a_url_that_only_go_can_parse_does_not_stop_the_start(tmp_path: Path) -> None:
    text = re.sub("(?m)^(advertise|listen)-client-urls.*", "", with_free_ports(EXAMPLE))
    assert READY in log_of_file(tmp_path, f"{text}listen-client-urls: unix://a[1]:2379\n")


def test_an_unknown_variable_gets_its_remedy(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as one:
        usual = one.environment()
        one.environment = lambda: usual | {"ETCD_DATADIR": "x"}
        line = one.start().wait_for_log("unrecognized environment variable ETCD_DATADIR")
        assert "mean ETCD_DATA_DIR?" in line


# The other API


def etcdctl(member: Member, api: str, *words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*commands.ETCDCTL, f"--endpoints={member.client_url}", *words],
        env=member.environment() | {"ETCDCTL_API": api},
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )


def v2_on_terminal(member: Member, *words: str) -> tuple[int, list[str]]:
    environment = member.environment() | {"ETCDCTL_API": "2"}
    code, text = run_on_terminal([f"--endpoints={member.client_url}", *words], environment)
    return code, text.splitlines()


@pytest.mark.slow
def test_a_v2_read_points_to_a_key_in_v3(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as one:
        assert v2_on_terminal(one.start(), "ls") == (0, [])
        assert etcdctl(one, "3", "put", "app/name", "shop").returncode == 0
        for words, what in {
            "get /app/name": "app/name exists",
            "ls /app": "app/ has keys",
            "ls": "there are keys",
        }.items():
            code, (*error, hint) = v2_on_terminal(one, *words.split())
            assert hint == f"etcdctl: {what} only in the v3 store: set ETCDCTL_API=3 to read it"
            assert (code, len(error)) == ((0, 0) if words == "ls" else (4, 1))
        assert len(v2_on_terminal(one, "get", "/ap")[1]) == 1


def test_a_v2_read_in_a_script_sends_no_request_for_a_hint(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as one:
        assert etcdctl(one.start(), "3", "put", "app/name", "shop").returncode == 0
        assert etcdctl(one, "2", "ls").stderr == ""
        assert len(etcdctl(one, "2", "get", "/app/name").stderr.splitlines()) == 1
        metrics = one.request("GET", "/metrics").body.decode()
    assert re.search(r'(?m)^grpc_server_started_total\{grpc_method="Range".* 0$', metrics)

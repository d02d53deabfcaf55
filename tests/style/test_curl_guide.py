"""The scripts of the curl guide run against a member, as cron and a terminal would run them.

Only their pauses are shortened. `test_examples.py` runs the guide's `console` blocks.
"""

import ctypes
import json
import os
import pty
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from tests.harness.cluster import Cluster
from tests.harness.process import Kind, wait_until
from tests.harness.templates import PR_SET_CHILD_SUBREAPER
from tests.style.blocks import Machine, Process, get_block
from tests.style.files import ROOT

PAGE = "docs/guides/curl.md"
SCRIPTS = ("v2.sh", "register.sh", "follow.sh", "mirror.sh", "lock.sh", "swap.sh")
DEADLINE_S = 60
URLS = "raw=http://127.0.0.1:2379/v2/raw keys=http://127.0.0.1:2379/v2/keys\n"
CRON_ENVIRONMENT = {"PATH": "/usr/bin:/bin", "SHELL": "/bin/sh"}
#: A job that is a script. Its child does the work, and needs the file `done` even to stop.
JOB = """echo $$ >> groups
sh -c 'trap "echo stopping >> log" TERM; echo start >> log
    until [ -e done ]; do sleep 0.05; done; echo end >> log' 2>/dev/null
:
"""
#: For each command in the tables of mistakes, the value of `/k` afterwards. It begins as `1+1`.
SILENT_MISTAKES = {
    "v=$(curl -s $raw/missing)": "1+1",
    "curl $raw/k -XPUT -d value=x": "value=x",
    "curl -XPUT -d x $raw/k?ttl=60&prevExist=false": "x",
    "curl $raw/k -XPUT -d @motd": "helloworld",
    'v=@motd; curl $raw/k -XPUT -d "$v"': "helloworld",
    'curl $raw/k -XPUT -d "$unset"': "",
    'curl "$raw/config/$unset?recursive=true" -XDELETE': "1+1",
    "curl $keys/k -XPUT -d 'value=1+1&2'": "1 1",
    "curl $keys/k -XPUT -d ttl=100": "",
    "curl $keys/new -d value=x": "1+1",
    "curl $keys/k -XPUT -d value=x -d TTL=10": "x",
}

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(
        not all(shutil.which(name, path=CRON_ENVIRONMENT["PATH"]) for name in ("curl", "setsid")),
        reason="needs curl and setsid",
    ),
]


class Reader(Machine):
    """A machine on which the guide's scripts are saved outside the working directory."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.scripts = directory / "my bin"
        self.scripts.mkdir()
        self._terminals: list[tuple[subprocess.Popen, int]] = []
        for name in SCRIPTS:
            (self.scripts / name).write_text(self.localize(get_block(PAGE, f"# {name}").text))
        (directory / "job.sh").write_text(JOB)
        self.define("sleep() { command sleep 0.05; }")

    def define(self, function: str) -> None:
        with (self.scripts / "v2.sh").open("a") as file:
            file.write(function + "\n")

    def start_member(self) -> None:
        self.member = self.serve("exec etcdpy")

    def cron(self, line: str) -> Process:
        """Run a line without a terminal, input or environment. `$$` is its process group."""
        line = re.sub(rf"\b({'|'.join(SCRIPTS)})", r"'my bin'/\1", line)
        log = self.directory / f"cron{len(self._processes)}.log"
        self._processes.append(Process(self.localize(line), log, CRON_ENVIRONMENT))
        return self._processes[-1]

    def terminal(self, shell: str, line: str) -> int:
        """Type a line into an interactive shell, and return the terminal's keyboard."""
        keyboard, device = pty.openpty()
        process = subprocess.Popen(
            ["env", "--default-signal", "setsid", "--ctty", "bash", "--norc", "--noediting", "-i"],
            cwd=self.directory,
            env={**CRON_ENVIRONMENT, "HISTFILE": ""},
            stdin=device,
            stdout=device,
            stderr=device,
        )
        os.close(device)
        self._terminals.append((process, keyboard))
        os.write(keyboard, f"{shell} 'my bin'/{line}\n".encode())
        return keyboard

    def example(self, fragment: str) -> Process:
        return self.cron(get_block(PAGE, fragment).text)

    def curl(self, arguments: str) -> str:
        return self.run(f"{URLS}curl -s {arguments}")

    def get(self, key: str) -> dict:
        return json.loads(self.curl(f"$keys{key}"))

    def put(self, key: str, value: str) -> int:
        write_out = "-w '%header{x-etcd-modified-index}'"
        return int(self.curl(f"-f $raw{key} -XPUT --data-raw '{value}' {write_out}"))

    def read(self, name: str) -> str | None:
        path = self.directory / name
        return path.read_text() if path.exists() else None

    def wait_for_file(self, name: str, text: str) -> None:
        wait_until(lambda: self.read(name) == text, DEADLINE_S, f"{text!r} in {name}")

    def wait_for_renewals(self, key: str) -> None:
        index = self.get(key)["node"]["modifiedIndex"]
        wait_until(
            lambda: self.get(key)["node"]["modifiedIndex"] > index + 5, DEADLINE_S, "renewals"
        )

    def close(self) -> None:
        (self.directory / "done").touch()  # ends the jobs, which have their own sessions
        for process, keyboard in self._terminals:
            os.close(keyboard)
            with suppress(subprocess.TimeoutExpired):
                process.wait(5)
            process.kill()
            process.wait()
        super().close()


@pytest.fixture
def reader(tmp_path: Path) -> Iterator[Reader]:
    reader = Reader(tmp_path)
    try:
        reader.start_member()
        yield reader
    finally:
        reader.close()


def lines_of(loop: Process, count: int) -> list[dict]:
    wait_until(lambda: loop.output().count("\n") >= count, DEADLINE_S, f"{count} lines")
    return [json.loads(line) for line in loop.output().splitlines()]


def test_each_mistake_does_what_the_tables_say(reader: Reader) -> None:
    rows = re.findall(r"^\| `(.*curl .*?)` \| (\d*)", (ROOT / PAGE).read_text(), re.MULTILINE)
    assert [command for command, code in rows if not code] == list(SILENT_MISTAKES)
    (reader.directory / "motd").write_text("hello\nworld\n")
    for command, code in rows:
        reader.put("/config/a", "1")
        reader.put("/k", "1+1")
        output = reader.run(f'{URLS}{command}\nwait; echo "v=$v"')
        if code:
            assert f'{{"errorCode":{code},' in output, command
        else:
            assert ('v={"errorCode":100,' in output) == ("missing" in command), command
            assert ("errorCode" in output) == ("missing" in command), command
        assert reader.curl("$raw/k") == SILENT_MISTAKES.get(command, "1+1"), command
        assert reader.curl("$raw/config/") == ("" if "recursive" in command else "a=1\n"), command


def test_the_remedies_for_mistakes_under_v2_keys_work(reader: Reader) -> None:
    reader.curl("$keys/k -XPUT -d value=x -d TTL=10")
    assert "ttl" not in reader.get("/k")["node"]
    node = json.loads(reader.curl("$keys/k -XPUT -d ttl=100 -d refresh=true"))["node"]
    assert (node["value"], "ttl" in node) == ("x", True)
    reader.curl("$keys/new -d value=x")
    assert '"errorCode":102,' in reader.curl("$keys/new -XPUT -d value=x")
    reader.curl('-f "$keys/new?recursive=true" -XDELETE')
    reader.curl("-f $keys/new -XPUT -d value=x")


@pytest.mark.parametrize("name", ["KILL", "STOP"])
def test_the_scripts_continue_without_the_first_member(reader: Reader, name: str) -> None:
    with Cluster(Kind.ETCDPY, reader.directory / "cluster", 3) as cluster:
        cluster.start()
        first, second, _ = cluster.all
        # Not in the command line, whose addresses would be replaced.
        reader.define(f"MEMBERS='{' '.join(cluster.client_urls)}'")
        reader.cron("sh register.sh /web/a up")

        def index() -> int:
            node = second.request("GET", "/v2/keys/web/a").json().get("node", {})
            return node.get("modifiedIndex", 0)

        wait_until(index, DEADLINE_S, "the registration")
        os.kill(first.pid, signal.Signals[f"SIG{name}"])
        try:
            before = index()
            wait_until(lambda: index() > before + 2, DEADLINE_S, "renewals")
            reader.cron("sh mirror.sh /web web.txt")
            reader.wait_for_file("web.txt", "a=up\n")
            read = reader.cron(". v2.sh; v2 /raw/web/a -w ' %{http_code}'")
            assert read.finish() == "up 200"
        finally:
            first.kill()


def test_files_follow_the_registry_and_the_configuration(reader: Reader) -> None:
    reader.example("web.txt")
    program = reader.example("cat app.conf")
    service = reader.example("sh register.sh")
    reader.wait_for_file("web.txt", "a=web-a:8080\n")
    reader.curl("$raw/services/web/a -XDELETE")
    wait_until(lambda: "node" in reader.get("/services/web/a"), DEADLINE_S, "the new key")
    reader.wait_for_renewals("/services/web/a")
    service.kill()
    node = reader.get("/services/web/a")["node"]
    assert (node["value"], node["ttl"] <= 10) == ("web-a:8080", True)
    reader.curl("$raw/services/web/a -XDELETE")  # instead of waiting for the TTL
    reader.wait_for_file("web.txt", "")

    reader.put("/config/db/host", 'a=1&b="2"=')
    program.wait_for('db/host=a=1&b="2"=\n')
    reader.put("/config/cache/host", " x\\n\ny")
    reader.wait_for_file("app.conf", 'cache/host= x\\\\n\\ny\ndb/host=a=1&b="2"=\n')
    (reader.directory / "read.sh").write_text(get_block(PAGE, "done < app.conf").text)
    assert reader.run("sh read.sh") == 'cache/host is  x\\n\ny\ndb/host is a=1&b="2"=\n'


def test_a_mirror_survives_a_truncated_response_and_an_outage(reader: Reader) -> None:
    reader.define("""curl() {
        command curl "$@" || return
        if mkdir truncated 2>/dev/null; then printf a= > file.new; return 18; fi
    }""")
    reader.put("/d/a", "1")
    mirror = reader.cron("sh mirror.sh /d/ file sh -c 'cat file >> log'")
    reader.wait_for_file("log", "a=1\n")
    reader.member.kill()
    mirror.wait_for("curl: (7)")
    assert reader.read("file") == "a=1\n"
    reader.start_member()
    reader.put("/d/a", "2")
    reader.wait_for_file("log", "a=1\na=2\n")
    reader.curl('"$raw/d?recursive=true" -XDELETE')
    reader.wait_for_file("file", "")


def test_the_loop_misses_nothing_across_a_restart_and_stops_at_error_401(reader: Reader) -> None:
    index = reader.put("/other", "1")
    values = ['"modifiedIndex":999999, \\n', "b", "c", "d"]
    reader.put("/d/a", values[0])
    loop = reader.cron(f"echo $$ > group; sh follow.sh /d {index} || echo status $?")
    lines_of(loop, 1)
    group = int((reader.directory / "group").read_text())

    reader.member.kill()
    os.killpg(group, signal.SIGSTOP)
    reader.start_member()
    for value in values[1:]:
        reader.put("/d/a", value)
    os.killpg(group, signal.SIGCONT)
    assert [line["node"]["value"] for line in lines_of(loop, 4)] == values

    os.killpg(group, signal.SIGSTOP)
    reader.curl('-f -XPUT "$keys/d/a?value=[1-1010]"')
    os.killpg(group, signal.SIGCONT)
    assert re.search(r'\{"errorCode":401,.*\nstatus 1\n\Z', loop.finish())


def test_the_loop_starts_now_and_repeats_a_watch_that_ends_early(reader: Reader) -> None:
    reader.define("""curl() {
        case $* in *wait=true*)
            mkdir empty 2>/dev/null && return 0
            mkdir aborted 2>/dev/null && { command curl "$@" | head -c 70; return 18; };;
        esac
        command curl "$@"
    }""")
    reader.put("/d/a", "1")
    loop = reader.cron("sh follow.sh /d")
    wait_until((reader.directory / "empty").exists, DEADLINE_S, "the first watch")
    indexes = [reader.put("/d/a", value) for value in "23"]
    assert [line["node"]["modifiedIndex"] for line in lines_of(loop, 2)] == indexes


@pytest.mark.parametrize("shell", ["sh", "bash"])
def test_cron_jobs_take_turns_silently(reader: Reader, shell: str) -> None:
    reader.define('curl() { echo "$*" >> requests; command curl "$@"; }')
    contenders = [reader.cron(f"{shell} lock.sh /locks/report sh job.sh") for _ in range(2)]
    reader.wait_for_file("log", "start\n")
    wait_until(lambda: "after=" in reader.read("requests"), DEADLINE_S, "the waiter")
    (reader.directory / "done").touch()
    assert [contender.finish() for contender in contenders] == ["", ""]
    assert reader.read("log") == "start\nend\n" * 2
    assert reader.get("/locks/report")["errorCode"] == 100
    assert reader.example("echo working").finish() == "working\n"
    piped = reader.cron(f"echo input | {shell} lock.sh /l sh -c 'cat; exit 7' || echo $?")
    assert piped.finish() == "input\n7\n"


@pytest.mark.parametrize("shell", ["sh", "bash"])
def test_a_command_reads_from_the_terminal(reader: Reader, shell: str) -> None:
    keyboard = reader.terminal(shell, "lock.sh /l sh -c 'echo start; cat' > log; echo $? > status")
    reader.wait_for_file("log", "start\n")
    os.write(keyboard, b"typed\n\x04")
    reader.wait_for_file("status", "0\n")
    assert reader.read("log") == "start\ntyped\n"


@pytest.mark.parametrize("shell", ["sh", "bash"])
def test_ctrl_c_keeps_the_lock_until_the_whole_job_has_ended(reader: Reader, shell: str) -> None:
    # As in a container without an init process, nothing reaps the job's orphaned child.
    assert ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
    keyboard = reader.terminal(shell, "lock.sh /l sh job.sh; echo $? > status")
    reader.wait_for_file("log", "start\n")
    reader.wait_for_renewals("/l")
    os.write(keyboard, b"\x1a")  # Ctrl-Z
    reader.wait_for_renewals("/l")
    os.write(keyboard, b"\x03")
    reader.wait_for_file("log", "start\nstopping\n")
    second = reader.cron("sh lock.sh /l sh job.sh")
    reader.wait_for_renewals("/l")
    (reader.directory / "done").touch()
    second.finish()
    assert reader.read("log") == "start\nstopping\nend\nstart\nend\n"
    reader.wait_for_file("status", f"{128 + signal.SIGINT}\n")


@pytest.mark.parametrize("name", ["HUP", "TERM"])
def test_a_signal_to_the_whole_cron_job_does_not_end_the_renewals(
    reader: Reader, name: str
) -> None:
    reader.cron("echo $$ > group; exec sh lock.sh /l sh job.sh")
    reader.wait_for_file("log", "start\n")
    reader.wait_for_renewals("/l")
    os.killpg(int(reader.read("group")), signal.Signals[f"SIG{name}"])
    reader.wait_for_file("log", "start\nstopping\n")
    reader.wait_for_renewals("/l")
    (reader.directory / "done").touch()
    wait_until(lambda: "node" not in reader.get("/l"), DEADLINE_S, "the release")


def test_a_lost_lock_kills_a_job_that_does_not_stop(reader: Reader) -> None:
    holder = reader.cron("sh lock.sh /l sh job.sh || echo status $?")
    reader.wait_for_file("log", "start\n")
    reader.put("/l", "another")
    assert holder.finish().endswith(f"is left to expire\nstatus {128 + signal.SIGTERM}\n")
    group = int(reader.read("groups"))
    for process in psutil.process_iter():
        with suppress(ProcessLookupError, psutil.NoSuchProcess):
            assert os.getpgid(process.pid) != group or process.status() == psutil.STATUS_ZOMBIE
    assert reader.curl("$raw/l") == "another"


def test_a_lock_waits_for_the_cluster_but_not_for_a_bad_key(reader: Reader) -> None:
    output = reader.cron("sh lock.sh //l echo ran || echo $?").finish()
    assert output == "lock.sh: HTTP status 400\n1\n"
    reader.member.kill()
    job = reader.cron("sh lock.sh /l echo ran")
    job.wait_for("waiting for the cluster")
    reader.start_member()
    assert job.finish().endswith("ran\n")


def test_a_write_whose_response_is_lost_is_recognized(reader: Reader) -> None:
    # The first request is applied, but curl reports a timeout.
    reader.define("""curl() {
        mkdir lost 2>/dev/null || { command curl "$@"; return; }
        command curl "$@" >/dev/null; printf 000; return 28
    }""")
    index = reader.put("/n", "0")
    assert reader.cron(f"sh swap.sh /n {index} @1-mine").finish() == "written\n"
    assert reader.get("/n")["node"]["modifiedIndex"] == index + 1
    assert reader.cron(f"sh swap.sh /n {index + 1} 2-theirs").finish() == "written\n"
    assert reader.cron(f"sh swap.sh /n {index} @1-mine").finish() == "written\n"
    assert reader.cron(f"sh swap.sh /n {index} 1-theirs || echo $?").finish() == "conflict\n1\n"
    lock = reader.cron("rmdir lost; sh lock.sh /l curl -s http://127.0.0.1:2379/v2/keys/l")
    assert json.loads(lock.finish())["node"]["createdIndex"] == index + 3

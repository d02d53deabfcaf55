"""A user's command gets the process that a shell would give it, as with etcd's etcdctl."""

import subprocess
import sys
from pathlib import Path
from urllib.parse import quote

import psutil
import pytest

from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, started
from tests.cli.etcdctl.inheritance import STARTERS, compare_with_a_shell
from tests.cli.etcdctl.running import BOTH, OURS, Running
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until

pytestmark = LEAVES_SOCKETS


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    for ctl in started(Kind.ETCDPY, tmp_path_factory):
        ctl("put", "/k", "v")
        for key, value in {"first": "", "k": "v", "nul": "a\0b"}.items():
            ctl.member.request("PUT", f"/v2/keys/{key}", {"value": value})
        yield ctl.member


def exec_watch(program, member, *words):
    return Running(program, [member.client_url], "exec-watch", "--after-index=1", *words, api="2")


@pytest.mark.slow
@BOTH
@pytest.mark.parametrize(
    ("starter", "variable"),
    [*((one, "a.b=c") for one in STARTERS), ("lock", "LC_CTYPE=C"), ("lock", "LC_CTYPE=C.UTF-8")],
)
def test_a_command_inherits_what_etcdctl_did(program, starter, variable, member, tmp_path):
    compare_with_a_shell(program, member.client_url, starter, tmp_path, variable)


@BOTH
def test_a_handler_sees_its_own_child_fail_and_leaves_no_zombie(program, member):
    script = "import subprocess; print(f'status {subprocess.call([\"false\"])}.')"
    with exec_watch(program, member, "--", sys.executable, "-c", script, "/k") as watcher:
        watcher.wait_for(".\n")
        assert watcher.out == "status 1.\n"
        process = psutil.Process(watcher.process.pid)
        wait_until(lambda: not process.children(), DEADLINE_S, "the handler is reaped")


@pytest.mark.parametrize("line", ["lock door false", "edit /k"])
def test_a_failure_is_reported_if_the_caller_ignores_sigchld(line, member):
    program = ("env", "--ignore-signal=CHLD", "VISUAL=false", *OURS)
    with Running(program, [member.client_url], *line.split()) as etcdctl:
        assert etcdctl.end()[0] == 1


@BOTH
@pytest.mark.skipif(not Path("/usr/share/i18n/charmaps/GBK.gz").exists(), reason="needs locales")
def test_a_handler_gets_the_stored_bytes_in_any_locale(program, member, tmp_path):
    # This exits with 1 because POSIX lacks some categories.
    define = ["localedef", "-c", "-f", "GBK", "-i", "POSIX", tmp_path / "gbk"]
    subprocess.run(define, capture_output=True, check=False)
    in_gbk = ("env", f"LOCPATH={tmp_path}", "LC_ALL=gbk")
    assert subprocess.check_output([*in_gbk, "locale", "charmap"]) == b"GBK\n"
    member.request("PUT", f"/v2/keys/{tmp_path.name}/{quote('键')}", {"value": "值"})
    words = ("-r", f"/{tmp_path.name}", "--", "printenv", "ETCD_WATCH_KEY", "ETCD_WATCH_VALUE")
    with exec_watch((*in_gbk, *program), member, *words) as watcher:
        watcher.wait_for("\n")
        assert watcher.out == f"/{tmp_path.name}/键\n值\n"


def test_a_value_that_no_variable_can_hold_is_an_error(member):
    with exec_watch(OURS, member, "true", "/nul") as watcher:
        code, text = watcher.end()
    assert code == 1
    assert text.endswith("true: environment variable contains nul\n")


def test_running_handlers_cost_no_threads(member):
    """Threads count against `ulimit -v` and systemd's TasksMax."""
    for number in range(20):
        member.request("PUT", f"/v2/keys/burst/{number}", {"value": "v"})
    script = "echo started; exec tail --pid $PPID -f /dev/null"
    with exec_watch(OURS, member, "-r", "/burst", "--", "sh", "-c", script) as watcher:
        watcher.wait_for("started\n" * 20)
        assert psutil.Process(watcher.process.pid).num_threads() < 5


def test_exec_watch_reaps_children_that_it_did_not_start(member):
    """As a container's first process, it adopts whatever its handlers leave running."""
    program = ("sh", "-c", 'tail --pid $$ -f /dev/null & echo $!; exec "$@"', "sh", *OURS)
    with exec_watch(program, member, "/k", "--", "echo", "started") as watcher:
        watcher.wait_for("started\n")
        adopted = psutil.Process(int(watcher.out.split()[0]))
        adopted.kill()
        wait_until(lambda: not adopted.is_running(), DEADLINE_S, "the child is reaped")

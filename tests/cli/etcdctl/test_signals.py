"""Long commands end on a signal with the output and exit code of etcd's etcdctl."""

import os
import re
import signal
import socket
import sys
from contextlib import suppress
from signal import SIGINT, SIGTERM

import psutil
import pytest

from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, started
from tests.cli.etcdctl.running import BOTH, OURS, Running, is_running, stopped
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until

pytestmark = LEAVES_SOCKETS


@pytest.fixture(scope="module")
def ctl(tmp_path_factory):
    yield from started(Kind.ETCDPY, tmp_path_factory)


@pytest.fixture
def start(ctl):
    ctl("del", "--prefix", "")
    return lambda program, *words, **options: Running(
        program, [ctl.member.client_url], *words, **options
    )


@BOTH
@pytest.mark.parametrize("line", ["lock door", "elect door me"])
def test_a_holder_in_the_background_releases_on_two_signals_at_once(program, line, ctl, start):
    with start(program, *line.split(), ignores_sigint=True) as holder:
        holder.wait_for("door/")
        holder.send(SIGINT, SIGTERM)
        assert holder.end() == (0, "")
    assert ctl("count", "door/") == "0\n"


@BOTH
@pytest.mark.parametrize(
    ("line", "numbers"), [("lock door echo in", [SIGINT]), ("elect door me", [SIGINT, SIGTERM])]
)
def test_an_interrupted_waiter_fails_and_leaves_the_queue(program, line, numbers, ctl, start):
    ctl.hold("door")
    with start(program, *line.split(), ignores_sigint=True) as waiter:
        wait_until(lambda: _watchers_count(ctl) >= 1, DEADLINE_S, "it waits")
        waiter.send(*numbers)
        assert (*waiter.end(), waiter.out) == (1, "Error: context canceled\n", "")
    assert ctl("count", "door/") == "1\n"
    wait_until(lambda: _watchers_count(ctl) == 0, DEADLINE_S, "its watch has ended")


def _watchers_count(ctl):
    metrics = ctl.member.request("GET", "/metrics").body.decode()
    return float(metrics.partition("\netcd_debugging_mvcc_watcher_total ")[2].split()[0])


@BOTH
def test_an_observer_exits_with_0(program, ctl, start):
    ctl("put", "door/leader", "me")
    with start(program, "elect", "-l", "door") as observer:
        observer.wait_for("me")
        observer.send(SIGINT, SIGTERM)
        assert observer.end() == (0, "")


@BOTH
@pytest.mark.parametrize("command", ["watch", "lease", "make-mirror"])
def test_commands_without_a_clean_up_die_of_the_signal(program, command, ctl, start):
    ctl("put", "a/k", "v")
    lease = ctl("lease", "grant", "60").split()[1]
    args = {
        "watch": ["--rev=1", "a/k"],
        "lease": ["keep-alive", lease],
        "make-mirror": ["--prefix=a/", "--dest-prefix=b/", ctl.member.client_url],
    }[command]
    with start(program, command, *args, ignores_sigint=True) as running:
        wait_until(lambda: running.out or ctl("get", "b/k"), DEADLINE_S, "it runs")
        running.send(SIGTERM)
        assert running.end() == (-SIGTERM, "")


@BOTH
def test_an_interrupted_snapshot_leaves_no_file_under_its_name(program, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(DEADLINE_S)
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        args = ("--command-timeout=1m", "snapshot", "save", str(tmp_path / "db"))
        with Running(program, [address], *args) as saving, silent.accept()[0]:
            saving.send(SIGTERM)
            assert saving.end()[0] == -SIGTERM
    assert not (tmp_path / "db").exists()


@BOTH
def test_an_interrupted_check_deletes_its_keys_and_reports(program, ctl, start):
    with start(program, "check", "perf", "--prefix=load/", ignores_sigint=True) as check:
        wait_until(lambda: ctl("count", "load/") != "0\n", DEADLINE_S, "it writes")
        check.send(SIGINT)
        code, _ = check.end()
        assert (code, check.out.split()[-1]) in [(0, "PASS"), (1, "FAIL")]
    assert ctl("count", "load/") == "0\n"


@BOTH
@pytest.mark.parametrize(
    "line",
    [
        "watch --forever --after-index 1 /k",
        "exec-watch --after-index 1 echo shown /k",
        "cluster-health --forever",
    ],
)
def test_v2_commands_in_the_background_exit_with_0_on_sigint(program, line, ctl, start):
    ctl.member.request("PUT", "/v2/keys/k?value=shown")
    with start(program, *line.split(), api="2", ignores_sigint=True) as running:
        running.wait_for("cluster is healthy" if "health" in line else "shown")
        running.send(SIGINT)
        assert running.end() == (0, "")


@BOTH
def test_the_lock_is_held_until_its_command_has_ended(program, ctl, start, tmp_path):
    script = f"trap '' TERM; echo in; until [ -e {tmp_path}/go ]; do sleep 0.05; done; exit 7"
    with start(program, "lock", "door", "--", "sh", "-c", script) as holder:
        holder.wait_for("in")
        holder.send(SIGTERM)
        assert ctl("count", "door/") == "1\n"
        (tmp_path / "go").touch()
        assert holder.end() == (7, "Error: exit status 7\n")
    assert ctl("count", "door/") == "0\n"


@BOTH
def test_a_command_that_is_killed_makes_lock_exit_with_255(program, start):
    with start(program, "lock", "door", "--", "sh", "-c", "kill $$") as holder:
        assert holder.end() == (255, "Error: signal: terminated\n")


def test_a_signal_is_passed_on_to_the_command(ctl, start):
    with start(OURS, "lock", "door", "--", "sh", "-c", "echo in; exec sleep 600") as holder:
        holder.wait_for("in")
        holder.send(SIGTERM)
        assert holder.end() == (255, "Error: signal: terminated\n")
    assert ctl("count", "door/") == "0\n"


#: Our etcdctl, whatever signals the test run ignores.
WITH_DEFAULT_SIGNALS = ("env", "--default-signal", *OURS)


def test_every_signal_that_would_end_lock_goes_to_the_command(ctl, start):
    names = ["HUP", "QUIT", "USR1", "USR2", "ALRM", "ABRT", "XCPU", "VTALRM", "PWR", "RTMIN"]
    traps = "".join(f"trap 'echo {name}' {name}; " for name in names)
    script = f"{traps} echo in; while :; do sleep 0.05; done"
    words = ("lock", "--ttl=600", "door", "--", "bash", "-c", script)
    with start(WITH_DEFAULT_SIGNALS, *words) as holder:
        holder.wait_for("in")
        for name in names:
            holder.process.send_signal(signal.Signals[f"SIG{name}"])
            holder.wait_for(f"\n{name}\n")
        assert ctl("count", "door/") == "1\n"


@pytest.mark.slow
@pytest.mark.parametrize(("send", "number"), [(os.kill, SIGTERM), (os.killpg, signal.SIGHUP)])
def test_the_lock_covers_the_child_of_a_killed_shell(send, number, ctl, start, tmp_path):
    work = tmp_path / "work.sh"
    work.write_text(
        "trap : HUP; trap 'echo stopping' TERM; echo started\n"
        f"until [ -e {tmp_path}/go ]; do sleep 0.05; done 2>/dev/null"
    )
    words = ("lock", "--ttl=600", "door", "--", "sh", "-c", f"sh {work}; :")
    with start(WITH_DEFAULT_SIGNALS, *words) as holder:
        holder.wait_for("started")
        send(holder.process.pid, number)
        holder.wait_for("stopping")
        assert ctl("count", "door/") == "1\n"
        (tmp_path / "go").touch()
        assert holder.end()[0] == 255
    assert ctl("count", "door/") == "0\n"


#: The time between the SIGTERM and the SIGKILL of `docker stop`.
_DOCKER_STOP_S = 10


def test_docker_stop_leaves_time_to_end_a_script_and_release_the_lock(ctl, start):
    """The announced wait is checked, because a measured one would depend on the machine's load."""
    script = "sh -c 'echo $$; exec sleep 600'; :"
    with start(OURS, "lock", "--ttl=600", "door", "--", "sh", "-c", script) as holder:
        holder.wait_for("\n")
        holder.send(SIGTERM)
        code, errors = holder.end()
        assert not is_running(holder.out.strip())
    (wait_s,) = re.findall(r"sending them SIGTERM in (\d+) s", errors)
    assert int(wait_s) <= _DOCKER_STOP_S / 2
    assert (code, ctl("count", "door/")) == (255, "0\n")


def test_a_service_that_the_command_started_with_nohup_outlives_an_interrupt(start):
    script = "nohup sh -c 'echo $$; exec sleep 600' & exec sleep 600"
    with start(WITH_DEFAULT_SIGNALS, "lock", "door", "--", "sh", "-c", script) as holder:
        holder.wait_for("\n")
        holder.send(SIGTERM)
        assert holder.end() == (255, "Error: signal: terminated\n")
        assert is_running(holder.out.strip())


#: Makes the terminal in its first argument the controlling one, and then runs a program.
_ON_TERMINAL = """
import os, sys
os.open(sys.argv[1], os.O_RDWR)
os.execvp(sys.argv[2], sys.argv[2:])
"""
#: Like an interactive shell, this outlives the hangup for long enough to signal its jobs.
_SHELL = ("sh", "-c", 'trap : HUP; "$@"; :', "sh")


@pytest.mark.parametrize(("shell", "received"), [(_SHELL, ["USR1"]), ((), ["HUP", "USR1"])])
def test_a_hangup_is_passed_on_only_if_no_shell_sends_it_to_the_command(shell, received, start):
    outside, inside = os.openpty()
    program = (sys.executable, "-c", _ON_TERMINAL, os.ttyname(inside), *shell)
    traps = "trap 'echo HUP' HUP; trap 'echo USR1' USR1"
    script = f"{traps}; echo $PPID; while :; do sleep 0.05; done"
    words = ("lock", "--ttl=600", "door", "--", "bash", "-c", script)
    with start((*program, *WITH_DEFAULT_SIGNALS), *words) as holder:
        holder.wait_for("\n")
        etcdctl = int(holder.out)
        os.close(inside)
        os.close(outside)
        if shell:
            os.kill(etcdctl, signal.SIGHUP)  # a real shell sends it to the command too
        os.kill(etcdctl, signal.SIGUSR1)
        holder.wait_for("USR1")
        assert holder.out.split()[1:] == received


@pytest.mark.parametrize("event", ["Ctrl-C", "hangup"])
def test_the_terminal_stops_a_job_under_timeout(event, ctl, start):
    """`timeout` moves to a process group of its own, which the terminal does not signal."""
    outside, inside = os.openpty()
    shell = _SHELL if event == "hangup" else ()
    program = (sys.executable, "-c", _ON_TERMINAL, os.ttyname(inside), *shell)
    job = ("timeout", "10m", "sh", "-c", "echo $$; exec sleep 600")
    words = ("lock", "--ttl=600", "door", "--", *job)
    with (
        open(outside, "wb", buffering=0) as keyboard,
        open(inside, "rb", buffering=0),
        start((*program, *WITH_DEFAULT_SIGNALS), *words) as holder,
    ):
        holder.wait_for("\n")
        sleeper = psutil.Process(int(holder.out))
        try:
            if event == "hangup":
                keyboard.close()
                os.killpg(holder.process.pid, signal.SIGHUP)  # as a real shell does
            else:
                keyboard.write(b"\x03")
            holder.end()
            assert not is_running(sleeper.pid)
        finally:
            with suppress(psutil.NoSuchProcess):
                sleeper.kill()
    assert ctl("count", "door/") == "0\n"


#: Runs a program as a background job of a terminal with `stty tostop`.
_WITH_TOSTOP = """
import os, subprocess, sys, termios
outside, inside = os.openpty()
os.open(os.ttyname(inside), os.O_RDWR)
settings = termios.tcgetattr(inside)
settings[3] |= termios.TOSTOP
termios.tcsetattr(inside, termios.TCSANOW, settings)
job = subprocess.Popen(sys.argv[1:], stderr=inside, process_group=0)
while True:
    print(os.read(outside, 4096).decode(), end="", flush=True)
"""


def test_the_notice_of_orphans_gets_through_to_a_terminal_that_stops_background_output(start):
    program = (sys.executable, "-c", _WITH_TOSTOP, *WITH_DEFAULT_SIGNALS)
    script = "sleep 600 & echo $PPID; wait"
    with start(program, "lock", "--ttl=600", "door", "--", "sh", "-c", script) as holder:
        holder.wait_for("\n")
        etcdctl = int(holder.out)
        try:
            os.kill(etcdctl, SIGTERM)
            holder.wait_for("the command has left processes behind")
        finally:
            os.killpg(etcdctl, signal.SIGKILL)


def _wait_for_notice(holder):
    wait_until(lambda: "holding the lock until they end" in holder.err, DEADLINE_S, "the notice")


@pytest.mark.parametrize("status", [0, 7])
def test_the_lock_covers_the_children_of_a_command_that_has_exited(status, ctl, start, tmp_path):
    script = f"(until [ -e {tmp_path}/go ]; do sleep 0.05; done; echo finished) & exit {status}"
    with start(OURS, "lock", "--ttl=600", "door", "--", "sh", "-c", script) as holder:
        _wait_for_notice(holder)
        assert "setsid" in holder.err
        assert ctl("count", "door/") == "1\n"
        (tmp_path / "go").touch()
        assert (holder.end()[0], holder.out) == (status, "finished\n")
    assert ctl("count", "door/") == "0\n"


@pytest.mark.slow
@pytest.mark.parametrize("number", [SIGTERM, SIGINT])  # a shell's `&` makes `sleep` ignore SIGINT
def test_children_that_were_stopped_are_no_success(number, ctl, start):
    words = ("lock", "--ttl=600", "door", "--", "sh", "-c", "sleep 600 & echo $!")
    with start(WITH_DEFAULT_SIGNALS, *words) as holder:
        _wait_for_notice(holder)
        holder.send(number)
        assert holder.end()[0] == 255
        assert not is_running(holder.out.strip())
    assert ctl("count", "door/") == "0\n"


@pytest.mark.parametrize("prefix", ["nohup", "setsid"])
def test_a_command_that_ends_by_itself_may_leave_a_service_behind(prefix, start):
    script = f"{prefix} sleep 600 >/dev/null 2>&1 & echo $!"
    with start(
        WITH_DEFAULT_SIGNALS, "lock", "--ttl=600", "door", "--", "sh", "-c", script
    ) as holder:
        holder.wait_for("\n")
        service = psutil.Process(int(holder.out))
        try:
            assert holder.end()[0] == 0
            assert is_running(holder.out.strip())
        finally:
            service.kill()


def test_the_command_is_suspended_and_resumed_with_lock(start):
    # The kernel discards SIGTSTP unless the process group has a parent in its session.
    shell = "import subprocess, sys; subprocess.run(sys.argv[1:], process_group=0)"
    program = (sys.executable, "-c", shell, *WITH_DEFAULT_SIGNALS)
    script = "echo $PPID $$; exec sleep 600"
    with start(program, "lock", "--ttl=600", "door", "--", "sh", "-c", script) as holder:
        holder.wait_for("\n")
        etcdctl, command = (psutil.Process(int(pid)) for pid in holder.out.split())
        try:
            for number in (signal.SIGTSTP, signal.SIGTSTP, signal.SIGTTIN):
                etcdctl.send_signal(number)
                wait_until(lambda: etcdctl.status() == "stopped", DEADLINE_S, "etcdctl stops")
                wait_until(lambda: command.status() == "stopped", DEADLINE_S, "the command stops")
                etcdctl.resume()
                wait_until(lambda: command.status() != "stopped", DEADLINE_S, "it continues")
        finally:
            os.killpg(etcdctl.pid, signal.SIGKILL)


@BOTH
@pytest.mark.soak
def test_a_holder_fails_when_its_lease_cannot_be_renewed(program, ctl, start):
    with start(program, "lock", "--ttl=2", "door") as holder:
        holder.wait_for("door/")
        with stopped(ctl.member):
            assert holder.end() == (1, "Error: session expired\n")


@pytest.mark.parametrize("fault", ["revoke", "hang"])
def test_a_command_and_its_children_are_killed_with_the_session(fault, ctl, start):
    script = "trap '' TERM; sleep 600 & echo $$ $! $ETCD_LOCK_KEY; wait"
    ttl = "--ttl=600" if fault == "revoke" else "--ttl=3"  # no renewal notices the revocation
    with start(OURS, "lock", ttl, "door", "--", "sh", "-c", script) as holder:
        holder.wait_for("\n")
        *pids, key = holder.out.split()
        if fault == "revoke":
            ctl("lease", "revoke", key.removeprefix("door/"))
        with stopped(*([ctl.member] if fault == "hang" else [])):
            assert holder.end() == (1, "Error: session expired\n")
        wait_until(lambda: not any(map(is_running, pids)), DEADLINE_S, "the command is gone")


#: Our etcdctl on a busy machine: the command has ended before etcdctl looks at its own signals.
_LATE_PROGRAM = """
import runpy, subprocess
class Popen(subprocess.Popen):
    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        if not options.get("start_new_session"):  # the guard has that option
            self.wait()
subprocess.Popen = Popen
runpy.run_module("etcdpy.cli.etcdctl", run_name="__main__")
"""
LATE = ("env", "--default-signal", sys.executable, "-c", _LATE_PROGRAM)


@pytest.mark.parametrize("program", [WITH_DEFAULT_SIGNALS, LATE], ids=["in time", "late"])
def test_a_worker_that_has_got_the_groups_signal_may_clean_up(program, start, tmp_path):
    work = tmp_path / "work.sh"
    work.write_text(
        "clean_up() { trap - TERM; sleep 0.5; echo clean; exit; }\n"
        "trap clean_up TERM; echo started\n"
        "while :; do sleep 0.05; done 2>/dev/null"
    )
    words = ("lock", "--ttl=600", "door", "--", "sh", "-c", f"sh {work}; :")
    with start(program, *words) as holder:
        holder.wait_for("started")
        os.killpg(holder.process.pid, SIGTERM)
        code, errors = holder.end()
        assert (code, holder.out) == (255, "started\nclean\n")
        assert "the command has left processes behind" in errors


def test_a_command_that_succeeds_after_a_signal_keeps_its_children(start):
    script = "trap 'exit 0' USR1; sleep 600 & echo $!; while :; do sleep 0.05; done"
    with start(WITH_DEFAULT_SIGNALS, "lock", "door", "--", "sh", "-c", script) as holder:
        holder.wait_for("\n")
        holder.process.send_signal(signal.SIGUSR1)
        _wait_for_notice(holder)
        os.kill(int(holder.out), SIGTERM)
        code, errors = holder.end()
        assert (code, "SIGTERM" in errors) == (0, False)

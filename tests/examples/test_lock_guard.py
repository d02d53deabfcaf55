"""The guard of `lock.sh` ends the job before the lock can expire, and harms no other process."""

import fcntl
import itertools
import os
import re
import signal
import subprocess
import termios
from contextlib import suppress

import psutil
import pytest

from tests.examples.reader import DEADLINE_S, FOLDER, MARKS, Reader, machine
from tests.harness.process import wait_until

__all__ = ["machine"]  # a fixture

pytestmark = [*MARKS, pytest.mark.parametrize("shell", ["sh -u", "bash"])]

#: The line of the guard that says how long after a renewal it kills the job.
LIMIT = re.compile(r"(?<=lock_renewed%\.\*\} \+ )\d+")
#: Ignores SIGTERM, and has a child in a second process group.
JOB = """trap '' TERM
timeout 600 sh -c 'trap "" TERM; echo $$ > worker; echo start > log
    until [ -e done ]; do sleep 0.05; done'
:
"""
#: The pause between two renewals, in which a file can order a fault.
FAULTY_SLEEP = """sleep() {
    command sleep 0.05
    [ "$1" = 3 ] || return 0
    [ ! -e 'a killed renewer' ] || { read -r own_id _ < /proc/self/stat; kill -KILL "$own_id"; }
    [ ! -e 'a killed sleep' ]
}"""


def set_limit(machine: Reader, limit_s: int) -> None:
    guard = machine.scripts / "lock-guard.sh"
    guard.write_text(LIMIT.sub(str(limit_s), guard.read_text()))


def start_job(machine: Reader, shell: str) -> int:
    """Start a job whose requests all succeed, and return the script's process and group ID."""
    machine.define("curl() { [ ! -e hang ] || until [ -e done ]; do sleep; done; }")
    (machine.directory / "job.sh").write_text(JOB)
    machine.cron(f"{shell} -c 'echo $$ > script; exec {shell} \"$0\" /l sh job.sh' lock.sh || :")
    machine.wait_for_file("log", "start\n")
    return int(machine.read("script"))


def wait_for_the_end(machine: Reader) -> None:
    def has_ended() -> bool:
        try:
            return psutil.Process(int(machine.read("worker"))).status() == psutil.STATUS_ZOMBIE
        except psutil.NoSuchProcess:
            return True

    wait_until(has_ended, DEADLINE_S, "the end of the job")


@pytest.mark.parametrize("target", ["group", "script", "guard"])
def test_sigkill_ends_the_job(machine: Reader, shell: str, target: str) -> None:
    set_limit(machine, 3600)
    machine.define_in_guard('[ "${0##*/}" != lock-guard.sh ] || echo $$ > guard')
    script = start_job(machine, shell)
    if target == "group":
        os.killpg(os.getpgid(script), signal.SIGKILL)
    else:
        os.kill(int(machine.read(target)), signal.SIGKILL)
    wait_for_the_end(machine)


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["SIGSTOP", "a renewal that hangs"])
def test_overdue_renewals_end_the_job(machine: Reader, shell: str, fault: str) -> None:
    # The limit falls once the job is running, so that a slow start cannot exceed it.
    guard = machine.scripts / "lock-guard.sh"
    guard.write_text(
        LIMIT.sub("$([ -e log ] && touch hurried && echo 2 || echo 60)", guard.read_text())
    )
    script = start_job(machine, shell)
    machine.wait_for_file("hurried", "")
    if fault == "SIGSTOP":
        os.killpg(os.getpgid(script), signal.SIGSTOP)
    else:
        (machine.directory / "hang").touch()
    wait_for_the_end(machine)


@pytest.mark.slow
@pytest.mark.parametrize(
    "cause", ["SIGTERM", "overdue renewals", "a killed guard", "a killed renewer", "a killed sleep"]
)
def test_children_that_were_stopped_are_no_success(machine: Reader, shell: str, cause: str) -> None:
    guard = machine.scripts / "lock-guard.sh"
    guard.write_text(LIMIT.sub("$([ -e overdue ] && echo 0 || echo 3600)", guard.read_text()))
    machine.define_in_guard('[ "${0##*/}" != lock-guard.sh ] || echo $$ > guard')
    machine.define("curl() { :; }")
    machine.define(FAULTY_SLEEP)
    (machine.directory / "job.sh").write_text("echo $PPID > script; tail -f /dev/null & exit 0")
    script = machine.cron(f"{shell} lock.sh /l sh job.sh 2>errors || echo status $?")
    wait_until(lambda: "setsid" in (machine.read("errors") or ""), DEADLINE_S, "the notice")
    if cause == "SIGTERM":
        os.kill(int(machine.read("script")), signal.SIGTERM)
    elif cause == "a killed guard":
        os.kill(int(machine.read("guard")), signal.SIGKILL)
    elif cause == "overdue renewals":
        (machine.directory / "overdue").touch()
    else:
        (machine.directory / cause).touch()
    assert script.finish() == f"status {128 + signal.SIGTERM}\n"


def test_a_signal_to_all_processes_leaves_the_job_time_to_clean_up(
    machine: Reader, shell: str
) -> None:
    """systemd stops a unit in this way, and so the signal also reaches the guard's children."""
    set_limit(machine, 3600)
    machine.define_in_guard('[ "${0##*/}" != lock-guard.sh ] || echo $$ > guard')
    machine.define("curl() { echo >> requests; }")
    (machine.directory / "job.sh").write_text(
        "echo start > log; until [ -e done ]; do sleep 0.05; done; echo cleaned up"
    )
    script = machine.cron(f"{shell} lock.sh /l sh job.sh")
    machine.wait_for_file("log", "start\n")
    guard = psutil.Process(int(machine.read("guard")))
    stop_signals = itertools.cycle((signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM))

    def outlasts_signals() -> bool:
        number = next(stop_signals)
        for process in (guard, *guard.children(recursive=True)):
            with suppress(psutil.NoSuchProcess):
                process.send_signal(number)
        return len(machine.read("requests")) > 20

    wait_until(outlasts_signals, DEADLINE_S, "the renewals")
    (machine.directory / "done").touch()
    assert script.finish() == "cleaned up\n"


def test_a_renewal_that_fails_after_the_job_is_no_failure(machine: Reader, shell: str) -> None:
    # A renewal is under way when the job ends, and is rejected because the release overtakes it.
    machine.define(
        """curl() { case "$*" in
            *DELETE*) touch released; until [ -e notified ]; do sleep; done ;;
            *refresh*) [ -e log ] || return 0
                touch renewing; until [ -e released ]; do sleep; done
                echo '{"errorCode":100,'; false
        esac; }
        kill() { command kill "$@" || return; [ "$1" != -URG ] || touch notified; }"""
    )
    (machine.directory / "job.sh").write_text(
        "touch log; until [ -e renewing ]; do sleep 0.05; done"
    )
    assert machine.cron(f"{shell} lock.sh /l sh job.sh; echo status $?").finish() == "status 0\n"


def test_a_process_that_starts_during_the_search_is_found(machine: Reader, shell: str) -> None:
    # The first search sees neither the parent, which has exited, nor its child, which is too new.
    (machine.directory / "search.sh").write_text(
        """. "$1"
        lock_job=$(setsid -w sh -c 'echo $$; until [ -e done ]; do sleep 0.05; done >/dev/null &')
        note_job "$lock_job"
        cat() { mkdir searched || command cat "$@"; }
        running && echo found"""
    )
    assert machine.cron(f"{shell} search.sh lock-guard.sh; touch done").finish() == "found\n"


@pytest.mark.parametrize("sighting", [":", 'echo >> searches; echo "$(wc -l < searches) $zombie"'])
def test_a_job_that_every_search_misses_is_found(
    machine: Reader, shell: str, sighting: str
) -> None:
    # A job that keeps replacing itself with a child shows no process, or only new zombies.
    (machine.directory / "search.sh").write_text(
        f""". "$1"
        lock_job=$(setsid -w sh -c 'echo $$; until [ -e done ]; do sleep 0.05; done >/dev/null &')
        note_job "$lock_job"
        zombie="(sh) Z 1 $lock_job $lock_job 0"
        cat() {{ {sighting}; }}
        running && echo found"""
    )
    assert machine.cron(f"{shell} search.sh lock-guard.sh; touch done").finish() == "found\n"


def test_a_job_that_every_search_misses_gets_sigterm(machine: Reader, shell: str) -> None:
    (machine.directory / "job.sh").write_text(
        """trap 'touch terminated; exit' TERM
        touch started
        until [ -e done ]; do sleep 0.05; done"""
    )
    (machine.directory / "search.sh").write_text(
        """. "$1"
        note_job "$(setsid -w sh -c 'echo $$; sh job.sh >/dev/null 2>&1 &')"
        until [ -e started ]; do sleep 0.05; done
        cat() { :; }
        terminate_job || exit
        until [ -e terminated ]; do sleep 0.05; done
        echo terminated"""
    )
    assert machine.cron(f"{shell} search.sh lock-guard.sh; touch done").finish() == "terminated\n"


def test_a_job_of_which_only_a_zombie_is_left_has_ended(shell: str) -> None:
    """In a container without an init process, nothing ever collects that zombie."""
    with (
        subprocess.Popen(["cat"], stdin=subprocess.PIPE, process_group=0) as job,
        subprocess.Popen(["true"], process_group=job.pid) as child,
    ):
        os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
        job.communicate()
        line = f". ./lock-guard.sh; note_job {job.pid}; running || echo ended"
        assert subprocess.check_output([*shell.split(), "-c", line], cwd=FOLDER) == b"ended\n"


@pytest.mark.slow
@pytest.mark.parametrize("ending", ["wait", "exit 0"])
def test_a_job_that_was_stopped_is_no_success(machine: Reader, shell: str, ending: str) -> None:
    rejection = """{ echo '{"errorCode":101,'; false; }"""
    machine.define(f'curl() {{ case "$*" in *refresh*) [ ! -e log ] || {rejection} esac; }}')
    (machine.directory / "job.sh").write_text(
        f"trap 'exit 0' TERM; tail -f /dev/null & echo start > log; {ending}"
    )
    output = machine.cron(f"{shell} lock.sh /l sh job.sh || echo status $?").finish()
    assert output.endswith(f"status {128 + signal.SIGTERM}\n")


def test_the_limit_is_below_the_ttl(shell: str) -> None:
    line = (
        ". ./lock-guard.sh; read -r lock_renewed _ < /proc/uptime; has_time_left; echo $lock_left"
    )
    left_s = int(subprocess.check_output([*shell.split(), "-c", line], cwd=FOLDER))
    for ttl_s in re.findall(r"ttl=(\d+)", (FOLDER / "lock.sh").read_text()):
        assert left_s + 1 < int(ttl_s)


@pytest.mark.parametrize("fault", ["overdue", "missing"])
def test_no_job_starts_without_its_guard(machine: Reader, shell: str, fault: str) -> None:
    machine.define("curl() { :; }")
    set_limit(machine, 0)
    if fault == "missing":
        (machine.scripts / "lock-guard.sh").unlink()
    assert "guard" in machine.cron(f"! {shell} lock.sh /l touch ran").finish()
    assert machine.read("ran") is None


def test_no_signal_follows_a_normal_end(machine: Reader, shell: str) -> None:
    recording_kill = 'kill() { [ "$1" = -0 ] || echo "$*" >> signals; command kill "$@"; }'
    machine.define("curl() { :; }")
    machine.define(recording_kill)
    machine.define_in_guard(recording_kill)
    assert machine.cron(f"{shell} lock.sh /l echo ran").finish() == "ran\n"
    wait_until(lambda: not machine.has_processes(), DEADLINE_S, "the end of the guard")
    assert machine.read("signals") is None


def test_a_later_process_with_the_id_of_the_job_is_left_alone(machine: Reader, shell: str) -> None:
    # The shell stands in for that process, and the job is said to have started at another time.
    steps = "note_job $$; lock_job_start=1; terminate_job; kill_job; running || echo spared"
    line = f"setsid -w {shell} -c '. \"$0\"; {steps}' lock-guard.sh"
    assert machine.cron(line).finish() == "spared\n"


def test_a_signal_in_the_middle_of_a_renewals_line_loses_none_of_it(shell: str) -> None:
    script = """trap '' TERM; . ./lock-guard.sh
    lock_left=600 lock_renewed=1; read_renewal; echo "$lock_input"
    """
    command = [*shell.split(), "-c", script]
    with subprocess.Popen(command, cwd=FOLDER, stdin=-1, stdout=-1, bufsize=0) as guard:
        guard.stdin.write(b"123")

        def is_read() -> bool:
            return not any(fcntl.ioctl(guard.stdin, termios.FIONREAD, bytes(4)))

        wait_until(is_read, DEADLINE_S, "the first half")
        for process in psutil.Process(guard.pid).children(recursive=True):
            process.terminate()
        assert guard.communicate(b"45.67\n", DEADLINE_S)[0] == b"12345.67\n"


def test_a_line_counts_although_a_signal_has_ended_its_timeout(shell: str) -> None:
    # `timeout` exits at once if a signal comes right after its fork, and its child reads on.
    script = """. ./lock-guard.sh; timeout() { shift 3; "$@"; return 143; }
    lock_left=600 lock_renewed=1; read_renewal; echo "$lock_input"
    """
    command = [*shell.split(), "-c", script]
    assert subprocess.check_output(command, cwd=FOLDER, input=b"12345.67\n") == b"12345.67\n"

"""The command of `lock` never outlives its lock, and never loses a flag to etcdctl."""

import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

import etcdpy
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, started
from tests.cli.etcdctl.running import OURS, Running, is_running
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until
from tests.style.files import ROOT

pytestmark = LEAVES_SOCKETS

#: Prints the IDs of an orphan, of a child without the lock's variables, and of the shell.
STUBBORN_JOB = "trap '' TERM; (sleep 600 & printf '%s ' $!); env -i sleep 600 & echo $! $$; wait"
#: Prints its ID, and then works in a second thread after the first has ended.
THREADED_JOB = """
import ctypes, os, threading, time
threading.Thread(target=time.sleep, args=[600]).start()
print(os.getpid(), flush=True)
ctypes.CDLL(None).pthread_exit(None)
"""


@pytest.fixture(scope="module")
def ctl(tmp_path_factory):
    yield from started(Kind.ETCDPY, tmp_path_factory)


@pytest.fixture
def packaged(tmp_path):
    """The words with which the package's launcher starts etcdctl, through a link to Python."""
    (tmp_path / "etcdctl").symlink_to(Path(sys.executable).resolve())
    template = (ROOT / "tools/package/launcher.py.in").read_text()
    script = template.replace("@MODULE@", "etcdpy.cli.etcdctl.__main__")
    paths = [str(Path(etcdpy.__file__).parent.parent), *sys.path]
    script = f"import sys\nsys.path[:0] = {paths}\n{script.replace('@FUNCTION@', 'main')}"
    (tmp_path / "etcdctl.py").write_text(script)
    return [str(tmp_path / "etcdctl"), "-IB", str(tmp_path / "etcdctl.py"), "etcdctl"]


def holding(ctl, name, ttl_s, *command, program=OURS):
    return Running(program, [ctl.member.client_url], "lock", f"--ttl={ttl_s}", name, "--", *command)


def wait_for_end(pids):
    wait_until(lambda: not any(map(is_running, pids)), DEADLINE_S, "the job has ended")


@pytest.mark.slow
@pytest.mark.parametrize("send", [os.kill, os.killpg])
def test_the_job_ends_while_a_killed_etcdctl_still_has_the_lock(send, ctl):
    name = send.__name__
    # `timeout` moves the job to another process group.
    with holding(ctl, name, 600, "timeout", "10m", "sh", "-c", STUBBORN_JOB) as holder:
        holder.wait_for("\n")
        job = [psutil.Process(int(pid)) for pid in holder.out.split()]
        try:
            send(holder.process.pid, signal.SIGKILL)
            wait_for_end(holder.out.split())
        finally:
            for process in job:
                with suppress(psutil.NoSuchProcess):
                    process.kill()
    assert ctl("count", f"{name}/") == "1\n"


def test_a_child_without_the_environment_ends_although_its_parent_was_killed(ctl):
    script = "env -i timeout 10m sh -c 'echo $$; exec sleep 600'; :"
    with holding(ctl, "cleared", 600, "sh", "-c", script) as holder:
        holder.wait_for("\n")
        worker = psutil.Process(int(holder.out))
        try:
            os.killpg(holder.process.pid, signal.SIGKILL)
            wait_for_end([worker.pid])
        finally:
            with suppress(psutil.NoSuchProcess):
                worker.kill()


@pytest.mark.parametrize("name", ["PYTHONHOME", "PYTHONPATH", "PYTHONIOENCODING"])
def test_the_package_leaves_the_variables_of_python_to_the_job(name, ctl, packaged):
    program = ["env", f"{name}=/nowhere", *packaged]
    with holding(ctl, name, 600, "printenv", name, program=program) as holder:
        assert holder.end() == (0, "")
        assert holder.out == "/nowhere\n"


def test_the_job_ends_if_all_processes_named_etcdctl_are_killed(ctl, packaged):
    with holding(ctl, "named", 600, "sh", "-c", STUBBORN_JOB, program=packaged) as holder:
        holder.wait_for("\n")
        etcdctl = psutil.Process(holder.process.pid)
        assert etcdctl.name() == "etcdctl"
        for process in [*etcdctl.children(), etcdctl]:
            if "etcdctl" in " ".join([process.name(), *process.cmdline()]):
                process.kill()
        wait_for_end(holder.out.split())


@pytest.mark.parametrize("script", ['exec "$@"', '"$@" &'], ids=["child", "orphan"])
def test_a_job_that_has_outlived_its_first_thread_ends(script, ctl, request):
    command = ["sh", "-c", script, "sh", sys.executable, "-c", THREADED_JOB]
    with holding(ctl, request.node.name, 600, *command) as holder:
        holder.wait_for("\n")
        job = psutil.Process(int(holder.out))
        wait_until(lambda: job.status() == psutil.STATUS_ZOMBIE, DEADLINE_S, "a thread has ended")
        assert is_running(job.pid)
        holder.process.kill()
        wait_for_end([job.pid])


def test_an_import_does_not_prune_a_lock(ctl, tmp_path):
    (tmp_path / "file").write_text('{"prefix": "pruned/", "keys": {"pruned/key": "1"}}')
    with holding(ctl, "pruned/job", 600, "sh", "-c", "echo; exec sleep 600") as holder:
        holder.wait_for("\n")
        code, _, err = ctl.run("import", str(tmp_path / "file"), "--prune", "--yes")
        assert ctl("count", "pruned/job/") == "1\n"
        assert (code, b"was not removed" in err) == (0, True)


def test_the_job_of_a_frozen_etcdctl_ends_and_does_not_count_as_a_success(ctl):
    script = "trap 'exit 0' TERM; sleep 600 & echo $! $$; wait"
    with holding(ctl, "frozen", 3, "sh", "-c", script) as holder:
        holder.wait_for("\n")
        holder.process.send_signal(signal.SIGSTOP)
        wait_for_end(holder.out.split())
        holder.process.send_signal(signal.SIGCONT)
        assert holder.end() == (1, "Error: session expired\n")


@pytest.mark.soak
def test_renewals_keep_the_guard_from_stopping_the_job(ctl):
    with holding(ctl, "long", 3, "sleep", "4") as holder:
        assert holder.end() == (0, "")


def test_etcdctl_stops_the_job_itself_if_the_guard_was_killed(ctl):
    with holding(ctl, "alone", 600, "sh", "-c", "echo $$ $ETCD_LOCK_KEY; exec sleep 600") as holder:
        holder.wait_for("\n")
        pid, key = holder.out.split()
        children = psutil.Process(holder.process.pid).children()
        (guard,) = [child for child in children if child.pid != int(pid)]
        guard.kill()
        ctl("lease", "revoke", key.removeprefix("alone/"))
        assert holder.end() == (1, "Error: session expired\n")
        wait_for_end([pid])


def test_the_next_owner_of_a_process_id_gets_no_signal():
    from etcdpy.cli.common.job_processes import identify, send

    with subprocess.Popen(["sleep", "600"]) as bystander:
        process = identify(bystander.pid)
        send([process._replace(start_ticks=process.start_ticks - 1)], signal.SIGKILL)
        send([process], signal.SIGTERM)
        assert bystander.wait(DEADLINE_S) == -signal.SIGTERM


def test_a_process_that_starts_during_the_search_is_found(monkeypatch, tmp_path):
    from etcdpy.cli.common.job_processes import JobProcesses, send

    processes = JobProcesses([b"JOB=" + bytes(tmp_path)], os.getsid(0))
    list_directory = os.listdir
    with subprocess.Popen(
        ["env", f"JOB={tmp_path}", "sh", "-c", "read line; sleep 600 & echo $!"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    ) as parent:

        def list_and_end_parent(path):
            names = list_directory(path)
            parent.stdin.close()
            parent.wait(DEADLINE_S)
            return names

        with monkeypatch.context() as patch:
            patch.setattr(os, "listdir", list_and_end_parent)
            found = processes.find()
        send(processes.find(), signal.SIGKILL)
        assert [process.pid for process in found] == [int(parent.stdout.readline())]


@pytest.mark.parametrize("flags", ["--debug", "--ttl 60", "-w json", "--password=secret", "--help"])
def test_a_flag_after_the_command_is_an_error(flags, ctl, tmp_path):
    error = ctl("lock", "flags", "touch", str(tmp_path / "ran"), *flags.split(), code=128)
    assert "put -- before the command" in error
    assert "secret" not in error
    assert not (tmp_path / "ran").exists()

"""`lock.sh -n` and `-w`, and `etcdctl lock --max-wait`, run a job on one machine only."""

import shlex
import sys
import time

import pytest

from tests.examples.reader import DEADLINE_S, MARKS, Reader, machine, reader
from tests.harness.cluster import Cluster
from tests.harness.deadlines import LONG_DEADLINE_S
from tests.harness.process import Kind, wait_until

__all__ = ["machine", "reader"]  # fixtures

pytestmark = MARKS

#: Makes the clock of `lock.sh` advance by a second whenever it is read.
FAST_CLOCK = """cut() { echo >> ticks; echo "$(wc -l < ticks).00"; }"""


@pytest.mark.slow
@pytest.mark.parametrize("shell", ["sh -u", "bash"])
def test_the_script_gives_up_silently_on_a_held_lock(reader: Reader, shell: str) -> None:
    assert reader.cron(f"{shell} lock.sh -n /l echo a -n -w 1").finish() == "a -n -w 1\n"
    reader.curl("-f $raw/l?ttl=3600 -XPUT -d another")
    for option, wait_s in [("-n", 0), ("-w 0", 0), ("-w2", 2)]:
        began_s = time.monotonic()
        assert reader.cron(f"{shell} lock.sh {option} /l echo ran || echo $?").finish() == "75\n"
        assert time.monotonic() - began_s >= wait_s
    assert reader.curl("$raw/") == "l=another\n"
    reader.define('curl() { echo "$*" >> requests; command curl "$@"; }')
    waiter = reader.cron(f"{shell} lock.sh -w 600 /l sh -c 'exit 7' || echo $?")
    wait_until(lambda: "after=" in (reader.read("requests") or ""), DEADLINE_S, "the wait")
    reader.curl("-f $raw/l -XDELETE")
    assert waiter.finish() == "7\n"


@pytest.mark.parametrize(
    ("key", "cause"), [("/l/last-run", "is a directory"), ("/l", "has no TTL")]
)
def test_the_script_names_a_leftover_that_nothing_releases(
    reader: Reader, key: str, cause: str
) -> None:
    reader.define(FAST_CLOCK)
    reader.put(key, '"expiration":"dir":true')
    for option in ("-n", "-w 2"):
        output = reader.cron(f"lock.sh {option} /l echo ran || echo $?").finish()
        assert output.startswith(f"lock.sh: /l {cause}")
        assert output.endswith("; delete it, or use another key\n1\n")
    waiter = reader.cron("lock.sh /l echo ran")
    waiter.wait_for(cause)
    reader.curl("-f $keys/l?recursive=true -XDELETE")
    assert waiter.finish().splitlines()[1:] == ["ran"]


@pytest.mark.parametrize("shell", ["sh", "bash"])
def test_a_job_gets_the_signals_and_variables_of_the_caller(reader: Reader, shell: str) -> None:
    for ignored in ("HUP", "INT", "QUIT,TSTP"):
        caller = f"env --default-signal --ignore-signal={ignored}"
        job = "grep SigIgn /proc/self/status"
        expected = reader.cron(f"{caller} {job}").finish()
        assert reader.cron(f"{caller} {shell} lock.sh /l {job}").finish() == expected
    line = f"key=a me=b job=c {shell} lock.sh /l printenv key me job"
    assert reader.cron(line).finish() == "a\nb\nc\n"


def test_the_script_rejects_bad_options(machine: Reader) -> None:
    for option in ("-x", "-w", "-w ''", "-w 5m", "-w -1", "-w 0.5", "-w 08", "-w " + "9" * 20):
        output = machine.cron(f"timeout 20 lock.sh {option} /l echo ran || echo $?").finish()
        assert output.endswith("KEY COMMAND...\n2\n"), option


@pytest.mark.slow
def test_the_script_has_another_status_for_an_outage(machine: Reader) -> None:
    machine.define(FAST_CLOCK)
    for option in ("-n", "-w 2"):
        output = machine.cron(f"timeout 60 lock.sh {option} /l echo ran || echo $?").finish()
        assert output.endswith("lock.sh: the cluster does not respond\n69\n")


@pytest.mark.slow
def test_the_script_does_not_take_its_own_key_for_that_of_another(reader: Reader) -> None:
    reader.define(FAST_CLOCK)
    reader.define('curl() { case $* in *refresh*) return 28; esac; command curl "$@"; }')
    assert reader.cron("lock.sh -n /l echo ran 2>/dev/null || echo $?").finish() == "69\n"
    assert reader.curl("$raw/") == ""


@pytest.mark.slow
def test_the_script_examples_of_the_guide_skip_the_job(reader: Reader) -> None:
    assert reader.example("echo reporting ||").finish() == "reporting\n"
    reader.curl("-f $raw/locks/report?ttl=3600 -XPUT -d another")
    assert reader.example("echo reporting ||").finish() == ""
    reader.define("date() { echo 2030-01-01; }")
    assert [reader.example("/raw/once/").finish() for _ in range(2)] == ["reporting\n", ""]
    assert reader.get("/once/report/2030-01-01")["node"]["ttl"] > 86400


@pytest.mark.slow
@pytest.mark.parametrize("kills_leader", [False, True])
@pytest.mark.parametrize("tool", ["script", "etcdctl"])
def test_one_of_twenty_clients_runs_the_job(machine: Reader, tool: str, kills_leader: bool) -> None:
    with Cluster(Kind.ETCDPY, machine.directory / "cluster", 3) as cluster:
        cluster.start()
        leader = cluster.leader()
        followers = cluster.followers()
        urls = [member.client_url for member in (leader, *followers)]
        # However slow the machine is, no request times out and the script's clock stands still.
        machine.define(f"MEMBERS='{' '.join(urls)}'; unset -f sleep; cut() {{ echo 1.00; }}")
        machine.define('curl() { command curl "$@" -m 60; }')
        etcdctl = [sys.executable, "-m", "etcdpy.cli.etcdctl", "--command-timeout=60s"]
        etcdctl += ["--endpoints", ",".join(urls)]
        (machine.directory / "ctl").write_text(f'exec {shlex.join(etcdctl)} "$@"')
        line = "lock.sh -n" if tool == "script" else "sh ctl lock --ttl=600 --max-wait=0"

        def start_ten() -> list:
            text = f"{line} /l sh job.sh || echo $? >> statuses"
            return [machine.cron(text) for _ in range(10)]

        def outcomes() -> list[str]:
            return ((machine.read("log") or "") + (machine.read("statuses") or "")).split()

        # The first ten are racing when the leader dies, and the others start during the election.
        clients = start_ten()
        if kills_leader:
            wait_until(outcomes, DEADLINE_S, "the first outcome")
            leader.kill()
        clients += start_ten()
        wait_until(lambda: len(outcomes()) >= 20, LONG_DEADLINE_S, "all outcomes")
        assert outcomes() == ["start", *["75"] * 19], [client.output() for client in clients]
        (machine.directory / "done").touch()
        for client in clients:
            client.finish()
        assert machine.read("log") == "start\nend\n"
        assert followers[0].request("GET", "/v2/keys/l?quorum=true").status == 404
        assert machine.cron("sh ctl count /l/").finish() == "0\n"

"""`etcdpy install --restart` with real members. `tests/deploy/restart.sh` adds the real systemd."""

import re
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, nullcontext
from pathlib import Path

import pytest

from etcdpy.cli.init import variables
from etcdpy.cli.init.permission import LEASE_ID
from tests.cli.init.commands import init
from tests.cli.init.machine import MOUNTS, SOURCES, Machine, append, skip_without_mounts
from tests.harness.command_launcher import SCRIPT
from tests.harness.deadlines import LONG_DEADLINE_S
from tests.harness.process import tied_to_parent, wait_until
from tests.harness.releases import PREVIOUS, unpack_release

pytestmark = pytest.mark.slow

CRASH = "ETCD_KEY_FILE=/etc/etcdpy/ca.pem"
SERVES = "Restarted: the member serves."
IDLE = "Nothing to do: the member serves."
#: It maps itself into memory, as a build maps its libraries. A run that must fail need not wait.
_PROGRAM = """#!{python}
import mmap, os, sys
library = mmap.mmap(os.open(__file__, os.O_RDONLY), 0, prot=mmap.PROT_READ)
sys.path.insert(0, {sources!r})
if "--restart" in sys.argv:
    from etcdpy.cli.init import permission, restart, service
    service.PROBATION_S = 0
    permission.PATIENCE_S = permission.QUEUE_S = float(os.environ.get("WAIT_S", 120))
    restart.RESPONSE_TIMEOUT_S = permission.PATIENCE_S
    restart.READY_TIMEOUT_S = float(os.environ.get("READY_S", restart.READY_TIMEOUT_S))
from etcdpy.__main__ import main
sys.exit(main())
"""


def last_line(result, code):
    assert result[0] == code, result
    return result[1].strip().rpartition("\n")[2]


class Host(Machine):
    """A machine that keeps its mounts and runs its member, in the network of `neighbour`."""

    def __init__(self, root, stack, neighbour):
        super().__init__(root)
        self.name = root.name
        self.sources = {}  # by build
        self.add_build("etcdpy", SOURCES)
        network = ["nsenter", f"-t{neighbour.pid}", "-n"] if neighbour else ["unshare", "--net"]
        command = [*network, "unshare", "--pid", "--kill-child", "--mount", "sh", "-ec", MOUNTS]
        command += [root, sys.executable, "-P", Path(__file__).with_name("supervisor.py"), root]
        process = subprocess.Popen(tied_to_parent([*map(str, command)]), stdout=subprocess.PIPE)
        stack.enter_context(process)
        stack.callback(process.kill)
        self.pid = int(process.stdout.readline())
        self.shell("mount -t proc proc /proc; ip link set lo up")

    def enter(self):
        return ["nsenter", f"-t{self.pid}", "-m", "-n", "-p", "-w"]

    def holding_namespaces(self):
        return nullcontext(self.pid)

    def add_build(self, name, sources):
        self.sources[name] = sources
        program = self.root / "opt" / name / "bin/etcdpy"
        program.parent.mkdir(parents=True, exist_ok=True)
        program.write_text(_PROGRAM.format(python=sys.executable, sources=str(sources)))
        program.chmod(0o755)

    def shell(self, script, code=0):
        return last_line(self.run("sh", "-ec", script), code)

    def converge(self, flags="", build="etcdpy", code=0):
        """Copy the folder, and return the command's last line."""
        shutil.copytree(f"prod/{self.name}", f"copies/{self.name}", dirs_exist_ok=True)
        program = f"/opt/{build}/bin/etcdpy"
        words = f"install copies/{self.name} --restart {flags}"
        if self.sources[build] != SOURCES:
            return self.shell(f"{'WAIT_S=0 ' * code}{program} {words}", code)
        variables = {SCRIPT: program} | ({"WAIT_S": "0"} if code else {})
        return last_line(self.run_forked(*words.split(), **variables), code)

    def refuses(self, flags="", build="etcdpy"):
        before = self.files, self.starts, self.shell("realpath /opt/etcdpy")
        line = self.converge(flags, build, code=1)
        assert (self.files, self.starts, self.shell("realpath /opt/etcdpy")) == before
        return line

    def await_state(self, state, verb="show"):
        self.shell(f"systemctl {verb} etcdpy")
        path = self.root / "systemctl.state"
        wait_until(
            lambda: variables.parse(path.read_text())["ActiveState"] == state,
            LONG_DEADLINE_S,
            state,
        )

    def etcdctl(self, words):
        command = f"{sys.executable} -m etcdpy.cli.etcdctl --command-timeout=60s {words}"
        return self.shell(f". prod/root.sh; {command}")


@pytest.fixture
def hosts(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    skip_without_mounts(Machine(tmp_path / "probe"))
    with ExitStack() as stack:
        found = []
        for name in ("127.0.0.2", "127.0.0.3", "127.0.0.4"):
            found.append(Host(tmp_path / name, stack, found[0] if found else None))
        yield found


def change(line, *words):
    append("prod/cluster.env", line)
    init("prod", *words)


def undo(line):
    shared = Path("prod/cluster.env")
    shared.write_text(shared.read_text().replace(f"{line}\n", ""))
    init("prod")


def start(*hosts, build="etcdpy", flags="", settings=""):
    init("prod", *(host.name for host in hosts))
    change(f"ETCD_BCRYPT_COST=4\nETCD_ELECTION_TIMEOUT=2000\n{settings}")
    for host in hosts:
        assert host.converge(flags, build).startswith("Started: the member is new")
    for host in hosts:
        host.await_state("active")
    return hosts


def test_no_member_stops_while_another_is_stopped_and_that_one_stays_stopped(hosts):
    first, second, third = start(*hosts)
    third.await_state("inactive", "stop")
    assert first.converge() == IDLE
    change("ETCD_SNAPSHOT_COUNT=5000", "--client-cert-auth")
    is_down = f"no quorum without it; {third.name} is down"
    # It counts as waiting until the request with which it has just joined expires.
    wait_until(lambda: is_down in first.refuses("--dry-run"), LONG_DEADLINE_S, is_down)
    assert is_down in first.refuses()
    assert third.converge().startswith("Updated: the member stays stopped")
    assert third.starts == 1
    third.await_state("active", "start")
    assert [host.converge() for host in (first, second, *hosts)] == [SERVES] * 2 + [IDLE] * 3
    assert [host.starts for host in hosts] == [2, 2, 2]
    assert first.etcdctl("lease list") == "found 0 leases"


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("ETCD_LISTEN_CLIENT_URLS=https://127.0.0.1:2379", "does not respond at https://127.0.0.2"),
        (CRASH, "has exited"),
    ],
    ids=["address", "crash"],
)
def test_a_bad_setting_stops_at_one_member_until_it_is_undone_in_the_folder(hosts, line, cause):
    first, second, _ = start(*hosts)
    before = variables.parse(first.settings.read_text())
    change(line)
    for _ in range(2):
        script = f"WAIT_S=8 /opt/etcdpy/bin/etcdpy install prod/{first.name} --restart"
        assert cause in (error := first.shell(script, 1))
    assert "may not stop" in second.refuses()
    assert "undo it in the cluster's folder" in error
    assert "To go back" not in error
    undo(line)
    assert first.converge() == SERVES
    assert variables.parse(first.settings.read_text()) == before


@pytest.mark.heavy
def test_runs_at_the_same_time_restart_one_member_after_the_other(hosts):
    first, *_ = start(*hosts)
    change("ETCD_SNAPSHOT_COUNT=5000")
    for host in hosts:  # the mock records the others' states at each restart
        append(
            host.root / "systemctl", '[ "$1" != restart ] || { sleep 2; cat 127*/*.state >>seen; }'
        )
    with ThreadPoolExecutor() as pool:
        assert [*pool.map(Host.converge, hosts)] == [SERVES] * 3
    states = re.findall(r"ActiveState=(\w+)", Path("seen").read_text())
    assert all(states[n : n + 3].count("active") >= 2 for n in (0, 3, 6))

    change("ETCD_SNAPSHOT_COUNT=6000")
    append(first.root / "systemctl", '[ "$1" != reset-failed ] || ! rm once || kill -9 $PPID')
    Path("once").touch()
    first.shell(f"! /opt/etcdpy/bin/etcdpy install prod/{first.name} --restart")
    assert "another restart is under way" in hosts[1].refuses()
    assert first.etcdctl("get --prefix ''") == ""
    assert "granted with TTL(45s)" in first.etcdctl(f"lease timetolive {LEASE_ID:x}")
    first.etcdctl(f"lease revoke {LEASE_ID:x}")
    assert first.converge() == SERVES


@pytest.mark.heavy
def test_an_upgrade_and_its_rollback_can_be_repeated_on_any_machine(hosts):
    for host in hosts:
        host.add_build("etcdpy", unpack_release(PREVIOUS))
        host.add_build("new", SOURCES)
    first, second, _ = start(*hosts, build="new", flags="--build /opt/etcdpy")
    first.etcdctl("put kept value")
    assert [first.converge(build="new") for _ in range(2)] == [SERVES, IDLE]
    back = "--build /opt/etcdpy-venv-1"
    assert "is missing" in second.refuses(back, "new")
    assert [first.converge(back, "new") for _ in range(2)] == [SERVES, IDLE]
    first.shell("ln -sfT new /opt/etcdpy")  # the link is no proof of what runs
    assert first.converge(build="new") == SERVES
    assert first.etcdctl("get kept") == "value"


@pytest.mark.heavy
def test_a_mistyped_address_of_a_new_cluster_is_corrected(hosts):
    first, second, third = hosts
    init("prod", first.name, second.name, "127.0.0.40")
    for host in (first, second):
        host.converge()
    assert first.converge().startswith("Nothing to do: the member is new")
    init("prod", third.name, "--remove=127.0.0.40")
    assert f"install prod/{first.name} --restart" in first.install(f"prod/{first.name}")
    assert [host.converge().split(":")[0] for host in hosts] == ["Restarted"] * 2 + ["Started"]
    assert first.etcdctl("put formed yes") == "OK"


@pytest.mark.heavy
def test_a_single_member_restarts_only_with_the_flag_and_only_for_a_reason(hosts):
    (host,) = start(hosts[0])
    for edit in (
        "echo ETCD_SNAPSHOT_COUNT=7000 >>/etc/etcdpy.env",
        "sed -i /SNAPSHOT_COUNT/d /etc/etcdpy.env",
        "echo Nice=0 >>/etc/systemd/system/etcdpy.service",
        "touch /opt/etcdpy/bin/etcdpy",  # as pip does
    ):
        host.shell(edit)
        assert "add --allow-downtime" in host.refuses()
        assert host.converge("--allow-downtime").startswith(SERVES)
    init("prod", "127.0.0.9", "--renew")
    assert host.converge() == "Updated: the member serves."
    change("ETCD_SNAPSHOT_COUNT=5000")
    before = host.files, host.starts
    assert host.converge("--allow-downtime --dry-run") == "Dry run: Restarted."
    assert (host.files, host.starts) == before
    change("ETCD_DATA_DIR=/var/lib/etcdpy/other")
    for _ in range(2):
        assert "the member starts empty" in host.refuses("--allow-downtime")
        host.install(f"prod/{host.name}")
    change("ETCD_DATA_DIR=\nETCD_FORCE_NEW_CLUSTER=true")
    assert "ETCD_FORCE_NEW_CLUSTER" in host.refuses("--allow-downtime")


def test_a_member_never_restarts_with_a_copy_that_lacks_its_latest_writes(hosts):
    (host,) = start(hosts[0])
    host.shell("cd /var/lib/etcdpy; cp -a data copy")
    host.etcdctl("put late value")
    for line in ("WAL_DIR=/var/lib/etcdpy/copy/member/log", "DATA_DIR=/var/lib/etcdpy/copy"):
        change(f"ETCD_WAL_DIR=\nETCD_{line}")
        assert "Stop the member" in host.refuses("--allow-downtime")
    host.await_state("inactive", "stop")
    host.shell("cd /var/lib/etcdpy; rm -r copy; mv data copy")
    assert "stays stopped" in host.converge()
    host.await_state("active", "start")
    assert host.etcdctl("get late") == "value"


@pytest.mark.heavy
def test_a_wal_directory_that_is_installed_but_not_yet_used_counts_as_new(hosts):
    (host,) = start(hosts[0])
    wal = "/var/lib/etcdpy/wal"
    host.shell(f"cp -a /var/lib/etcdpy/data/member/log {wal}")
    host.etcdctl("put late value")
    host.shell(f"echo ETCD_WAL_DIR={wal} >>/etc/etcdpy.env")
    assert "Stop the member" in host.refuses("--allow-downtime")
    script = f"cd {wal}; /opt/etcdpy/bin/etcdpy install $OLDPWD/prod/{host.name} --restart"
    assert "Stop the member" in host.shell(f"{script} --allow-downtime", 1)

    host.await_state("inactive", "stop")
    host.shell(f"rm -r {wal}; mv /var/lib/etcdpy/data/member/log {wal}")
    host.await_state("active", "start")
    change("ETCD_SNAPSHOT_COUNT=5000")
    assert host.converge("--allow-downtime").startswith(SERVES)
    assert host.etcdctl("get late") == "value"


@pytest.mark.heavy
def test_a_member_whose_unit_names_its_data_directory_can_be_upgraded(hosts):
    host = hosts[0]
    init("prod", host.name)
    host.shell(f"sed -i s,etcdpy/data,etcdpy/own, prod/{host.name}/etcdpy.service")
    start(host)
    host.add_build("new", SOURCES)
    command = ["/opt/new/bin/etcdpy", "install", f"prod/{host.name}", "--restart"]
    output = host.run(*command, "--allow-downtime")[1]
    assert SERVES in output
    assert "No file has changed" not in output
    assert "No file has changed" in host.run(*command)[1]


@pytest.mark.heavy
def test_no_file_can_move_the_data_directory_unnoticed_and_the_refusal_changes_nothing(hosts):
    (host,) = start(hosts[0])
    host.etcdctl("put key kept")
    own = "/var/lib/etcdpy/own"
    unit = f"prod/{host.name}/etcdpy.service"
    drop_in = "/etc/systemd/system/etcdpy.service.d/data.conf"
    host.shell(f"mkdir $(dirname {drop_in}); echo ETCD_DATA_DIR={own} >/etc/other.env")
    host.shell(f"cp {unit} kept.service; cp /etc/etcdpy.env kept.env")
    for edit in (
        f"sed -i s,etcdpy/data,etcdpy/own, {unit}",
        f"printf '[Service]\\nEnvironment=\"ETCD_DATA_DIR=%%S/etcdpy/own\"\\n' >{drop_in}",
        f"printf '[Service]\\nEnvironmentFile=-/etc/oth*.env\\n' >{drop_in}",
        f"echo 'ETCD_DATA_DIR = {own}' >>/etc/etcdpy.env",
    ):
        host.shell(edit)
        refusal = host.refuses("--allow-downtime")
        assert f"move it to {own}, the member starts empty. Nothing was changed" in refusal
        host.shell(f"rm -f {drop_in}; cp kept.service {unit}; cp kept.env /etc/etcdpy.env")

    host.shell(f"sed -i s,etcdpy/data,etcdpy/own, {unit}")
    host.await_state("inactive", "stop")
    host.shell("cd /var/lib/etcdpy; mv data own")
    assert "stays stopped" in host.converge()
    host.await_state("active", "start")
    assert host.etcdctl("get key") == "kept"


@pytest.mark.heavy
def test_an_outdated_password_is_named_and_downtime_is_not_advised(hosts):
    first, *_ = start(*hosts)
    Path("new").write_text("other\nother\n")
    first.etcdctl("user passwd root <new")
    change("ETCD_SNAPSHOT_COUNT=5000")
    for flags in ("", "--dry-run"):
        refusal = first.refuses(flags)
        assert f"rejects the root password in copies/{first.name}/root-password" in refusal
        assert "--allow-downtime" not in refusal
    Path("prod/root-password").write_text("other\n")
    init("prod")
    assert first.converge() == SERVES


@pytest.mark.heavy
def test_a_majority_that_keeps_failing_is_repaired_as_the_error_says(hosts):
    first, second, third = start(*hosts)
    change(CRASH)
    # With one member left, the first repair would already restore the quorum.
    for host in hosts:
        assert "has exited" in host.converge("--allow-downtime", code=1)
    undo(CRASH)
    script = f"READY_S=1 /opt/etcdpy/bin/etcdpy install prod/{first.name} --restart"
    assert "run this command on each of them even if it fails on one" in first.shell(script, 1)
    assert second.converge() == SERVES
    assert third.converge() == SERVES
    assert [host.converge() for host in hosts] == [IDLE] * 3


@pytest.mark.heavy
def test_a_crashing_member_does_not_lose_sight_of_its_own_data_directory(hosts):
    own = "ETCD_DATA_DIR=/var/lib/etcdpy/own"
    (host,) = start(hosts[0], settings=own)
    host.etcdctl("put key kept")
    change(CRASH)
    script = f"/opt/etcdpy/bin/etcdpy install prod/{host.name} --restart --allow-downtime"
    assert "has exited" in host.shell(script, 1)
    host.shell("sed -i '/^ETCD_KEY_FILE/d; /^ETCD_DATA_DIR/d' prod/cluster.env")
    init("prod")
    assert "the member starts empty. Nothing was changed" in host.shell(script, 1)

    host.await_state("inactive", "stop")
    host.shell("cd /var/lib/etcdpy; mv own data")
    assert "stays stopped" in host.shell(script)
    host.await_state("active", "start")
    host.shell(f"echo {CRASH} >>/etc/etcdpy.env")
    assert "First check your edits of ETCD_KEY_FILE" in host.shell(script, 1)
    host.shell("sed -i '$d' /etc/etcdpy.env")
    assert host.shell(script) == SERVES
    assert host.etcdctl("get key") == "kept"


@pytest.mark.heavy
def test_a_crashing_member_does_not_return_to_an_old_copy_of_its_data(hosts):
    (host,) = start(hosts[0], settings="ETCD_DATA_DIR=/var/lib/etcdpy/own")
    host.shell("cd /var/lib/etcdpy; cp -a own data")
    host.etcdctl("put late value")
    change(CRASH)
    script = f"/opt/etcdpy/bin/etcdpy install prod/{host.name} --restart --allow-downtime"
    assert "has exited" in host.shell(script, 1)
    host.shell("sed -i '/^ETCD_KEY_FILE/d; /^ETCD_DATA_DIR/d' prod/cluster.env")
    init("prod")
    assert "ETCD_DATA_DIR would change" in host.shell(script, 1)

    change("ETCD_DATA_DIR=/var/lib/etcdpy/own")
    assert host.shell(script) == SERVES
    assert host.etcdctl("get late") == "value"


@pytest.mark.heavy
def test_a_full_cluster_gets_a_larger_quota_without_losing_its_protection(hosts):
    first, second, third = start(*hosts, settings="ETCD_QUOTA_BACKEND_BYTES=50000")
    first.etcdctl(f"put big {'x' * 45_000} || true")
    first.etcdctl(f"put more {'x' * 45_000} 2>&1 | grep 'database space exceeded'")
    change("ETCD_QUOTA_BACKEND_BYTES=")
    assert first.converge() == SERVES
    third.await_state("inactive", "stop")
    assert "no quorum without it" in second.refuses()


@pytest.mark.heavy
def test_a_prepared_member_stays_stopped_and_an_old_edit_is_named(hosts):
    host = hosts[0]
    init("prod", host.name)
    assert "stays stopped" in host.converge("--no-start")
    host.shell("echo ETCD_SNAPSHOT_COUNT=7 >>/etc/etcdpy.env")
    change("ETCD_SNAPSHOT_COUNT=5000")
    assert "ETCD_SNAPSHOT_COUNT=7 in /etc/etcdpy.env overrides" in host.install(f"prod/{host.name}")
    assert host.converge().endswith("differs from the folder in ETCD_SNAPSHOT_COUNT.")
    assert "--dry-run needs --restart" in host.install("prod", "--dry-run", code=2)
    assert host.starts == 0

"""The manual's `sh` blocks that need no systemd, container or second machine work as typed.

A test sets up the state that the page's text assumes, runs the block, and checks the effect that
the text promises. `blocks.py` describes how addresses and paths are replaced.
"""

import os
import re
import shlex
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.examples.reader import VALUE
from tests.harness.deadlines import DEADLINE_S, LONG_DEADLINE_S
from tests.harness.process import wait_until
from tests.style.blocks import READY, Machine, Process, get_block
from tests.style.console_blocks import examples
from tests.style.files import ROOT

#: The flags of a member on the manual's first machine.
FIRST_HOST = (
    "--listen-client-urls http://10.0.1.10:2379 --advertise-client-urls http://10.0.1.10:2379"
)
V2 = "ETCDCTL_API=2 etcdctl"

pytestmark = pytest.mark.skipif(
    not all(map(shutil.which, ("curl", "openssl", "make"))), reason="needs curl, openssl and make"
)


def runs(page: str, **fragments: str) -> pytest.MarkDecorator:
    """Pass the text of each block that contains a fragment to the test, under the given name."""
    blocks = [get_block(page, fragment) for fragment in fragments.values()]
    texts = pytest.param(*(block.text for block in blocks), id=Path(page).stem)
    return pytest.mark.parametrize(tuple(fragments), [texts])


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[Machine]:
    machine = Machine(tmp_path)
    yield machine
    machine.close()


@pytest.fixture
def checkout(machine: Machine) -> Machine:
    """A machine with a copy of the sources, on which etcdpy is not installed."""
    ignored = shutil.ignore_patterns("__pycache__", "*.so")
    for name in ("etcdpy", "etcdpy_pytest"):
        shutil.copytree(ROOT / name, machine.directory / "src" / name, ignore=ignored)
    for name in ("pyproject.toml", "setup.py", "README.md", "LICENSE", "Makefile", "Procfile"):
        (machine.directory / "src" / name).write_text((ROOT / name).read_text())
    (machine.directory / "src/tools").mkdir()
    for name in ("cluster.py", "get_python.sh"):
        shutil.copy(ROOT / "tools" / name, machine.directory / "src/tools")
    procfile = machine.directory / "src/Procfile"
    procfile.write_text(machine.localize(procfile.read_text()))
    machine.is_installed = False
    return machine


def on_host(number: int, command: str) -> str:
    """Change the name and addresses in a command for infra0 to those of another member."""
    own, flag, shared = command.partition("--initial-cluster-token")
    own = own.replace("infra0", f"infra{number}").replace("10.0.1.10", f"10.0.1.1{number}")
    return own.replace("127.0.0.1", f"127.0.0.{number + 1}") + flag + shared


def start_cluster(machine: Machine, command: str) -> list[Process]:
    members = [machine.start(on_host(number, command)) for number in range(3)]
    for member in members:
        member.wait_for(READY)
    return members


def create_certificates(machine: Machine) -> None:
    """Run the commands of the TLS page that create the CA and both certificates."""
    commands = [example.command for example in examples(ROOT / "docs/guides/tls.md")]
    machine.run("".join(one for one in commands if one.startswith(("openssl", "certify"))))


def test_a_failing_command_fails_its_block(machine: Machine) -> None:
    with pytest.raises(AssertionError):
        machine.run("false\ntrue")


@pytest.mark.soak
@runs("docs/start/install.md", default="etcdpy\n")
@runs("docs/guides/bootstrap.md", other="--name a")
def test_two_members_start_side_by_side(machine: Machine, default: str, other: str) -> None:
    machine.serve(default)
    machine.serve(other)
    assert (machine.directory / "default.etcd").is_dir()
    assert '"true"' in machine.run("curl -s http://127.0.0.1:12379/health")


@pytest.mark.slow
@runs("docs/start/faq.md", block="--listen-client-urls http://10.0.1.10:2379,")
def test_a_member_listens_on_its_own_address_too(machine: Machine, block: str) -> None:
    machine.serve(block)
    for host in ("10.0.1.10", "127.0.0.1"):
        assert '"true"' in machine.run(f"curl -s http://{host}:2379/health")


@pytest.mark.soak
@runs("docs/guides/console.md", block="etcdpy play")
def test_the_playground_prints_its_endpoints(machine: Machine, block: str) -> None:
    play = machine.start(f"export BROWSER=true TMPDIR=$PWD\n{block}")
    play.wait_for("Ctrl-C")
    assert len(re.findall(r"ETCDCTL_ENDPOINTS=(?:http://[\d.:]+,?){3}\n", play.output())) == 1


@pytest.mark.soak
@runs("docs/reference/import.md", following="--follow", check="member list")
@runs("docs/reference/import.md", once="2379 --name a")
def test_a_running_cluster_is_imported(
    machine: Machine, following: str, check: str, once: str
) -> None:
    source = machine.serve(f"etcdpy {FIRST_HOST.replace('10.0.1.10', '10.0.2.10')}")
    machine.run("etcdctl --endpoints http://10.0.2.10:2379 put a 1; openssl rand -hex 32 > token")
    peers = ",".join(f"http://10.0.1.1{number}:2380" for number in range(3))
    for number in range(3):
        settings = f"""
            ETCD_NAME=infra{number} ETCD_JOIN={peers} ETCD_CLUSTER_SIZE=3
            ETCD_JOIN_TOKEN_FILE=token ETCD_BACKUP_URL=backups
            ETCD_LISTEN_CLIENT_URLS=http://10.0.1.1{number}:2379
            ETCD_ADVERTISE_CLIENT_URLS=http://10.0.1.1{number}:2379
            ETCD_LISTEN_PEER_URLS=http://10.0.1.1{number}:2380
            ETCD_INITIAL_ADVERTISE_PEER_URLS=http://10.0.1.1{number}:2380"""
        (machine.directory / f"infra{number}.env").write_text(machine.localize(settings))
    assert "1 key at revision 2" in machine.run(once)
    shutil.rmtree(machine.directory / "var/lib/etcdpy")
    following = following.replace("/etc/etcdpy.env", "./infra0.env")
    importing = machine.start(following.replace("/opt/etcdpy/bin/", ""))
    importing.wait_for("Caught up")
    machine.run(re.findall(r"`(kill .*)`", importing.output())[0])
    assert "1 key at revision 2" in importing.finish()
    source.kill()
    machine.serve("set -a; . ./infra0.env; etcdpy --data-dir /var/lib/etcdpy/data")
    for number in (1, 2):
        machine.serve(f"set -a; . ./infra{number}.env; etcdpy")
    check = f"export ETCDCTL_ENDPOINTS=10.0.1.12:2379\n{check}"
    wait_until(lambda: machine.run(check).count(", false\n") == 3, LONG_DEADLINE_S, "three voters")
    assert '"Count" : 1\n' in machine.run(check)


@pytest.mark.slow
@runs("docs/reference/authentication.md", block="--auth-token jwt")
def test_a_member_issues_json_web_tokens(machine: Machine, block: str) -> None:
    machine.serve(f"export ETCD_BCRYPT_COST=4\n{block}")
    machine.run("etcdctl user add root:secret; etcdctl auth enable")
    login = """-d '{"name":"root","password":"secret"}'"""
    response = machine.run(f"curl -s http://127.0.0.1:2379/v3/auth/authenticate {login}")
    assert re.search(r'"token":"eyJ[\w-]+\.[\w-]+\.[\w-]+"', response)


@pytest.mark.soak
@runs("docs/reference/authentication.md", block="user add root:V2_PASSWORD")
def test_v2_authentication_is_enabled_after_v3(machine: Machine, block: str) -> None:
    machine.serve("etcdpy")
    machine.run("etcdctl user add root:V3_PASSWORD; etcdctl auth enable")
    machine.run(block)
    assert "Insufficient credentials" in machine.run(f"{V2} set /a 1 || true")
    assert machine.run(f"{V2} --username root:V2_PASSWORD set /a 1") == "1\n"


@pytest.mark.soak
@runs("docs/reference/authentication.md", block="user add root:V3_PASSWORD")
def test_v3_authentication_is_enabled_after_v2(machine: Machine, block: str) -> None:
    machine.serve("etcdpy")
    machine.run(f"{V2} user add root:V2_PASSWORD; {V2} auth enable")
    machine.run(block)
    assert "user name is empty" in machine.run("etcdctl put a 1 || true")
    assert machine.run("etcdctl --user root:V3_PASSWORD put a 1") == "OK\n"


@pytest.mark.soak
@runs("docs/runbooks/restore-from-backup.md", block="backup.db --name infra0")
def test_a_cluster_is_restored_from_a_snapshot(machine: Machine, block: str) -> None:
    old = machine.serve("etcdpy")
    machine.run("etcdctl put greeting hello; etcdctl snapshot save backup.db")
    old.kill()
    for number in range(3):
        machine.run(on_host(number, block))
    start_cluster(machine, get_block("docs/guides/bootstrap.md", "--name infra0").text)
    assert "hello" in machine.run("etcdctl --endpoints 10.0.1.12:2379 get greeting")


@pytest.mark.soak
@runs("docs/guides/back-up.md", with_etcdutl="etcdutl backup", with_etcdctl="etcdctl backup")
def test_a_stopped_member_is_copied(machine: Machine, with_etcdutl: str, with_etcdctl: str) -> None:
    machine.run("mkdir -p /var/lib/etcdpy /var/backups")
    member = machine.serve("etcdpy --data-dir /var/lib/etcdpy/data")
    machine.run(f"etcdctl put a three; {V2} set /a two")
    member.kill()
    for block in (with_etcdutl, with_etcdctl):
        machine.run(block)
        member = machine.serve("etcdpy --data-dir /var/backups/etcdpy")
        assert machine.run(f"etcdctl get a; {V2} get /a") == "a\nthree\ntwo\n"
        member.kill()
        shutil.rmtree(machine.directory / "var/backups/etcdpy")


@pytest.mark.soak
@runs("docs/guides/back-up.md", start="make run", delete="etcdctl del", undo="--deleted 3")
def test_a_deletion_is_undone_on_a_member_from_a_checkout(
    checkout: Machine, *, start: str, delete: str, undo: str
) -> None:
    checkout.serve(f"cd src\n{start}")
    export, *_, log = delete.splitlines()
    checkout.run(f"cd src\n{delete}")
    suggested = checkout.localize(undo.splitlines()[0])
    wait_until(
        lambda: checkout.run(f"cd src\n{export}\n{log}").endswith(f"{suggested}\n"),
        DEADLINE_S,
        "the shipped deletion",
    )
    assert checkout.run(f"cd src\n{export}\n{undo}").endswith("/app/colour\nblue\n")


@pytest.mark.soak
@runs(
    "docs/runbooks/restore-from-backup.md",
    listing="backup list backups",
    alone="--data-dir restored.etcd",
    together="backup.key --name infra0",
)
def test_a_continuous_backup_is_restored(
    machine: Machine, *, listing: str, alone: str, together: str
) -> None:
    machine.run("openssl rand -hex 32 > backup.key")
    old = machine.serve("etcdpy --backup-url backups --backup-key-file backup.key")
    machine.run("etcdctl put greeting hello")
    wait_until(
        lambda: "-2 " in machine.run(f"{listing.strip()} || true"), DEADLINE_S, "the shipping"
    )
    old.kill()
    machine.run(alone)
    restored = machine.serve("etcdpy --data-dir restored.etcd")
    assert machine.run("etcdctl get greeting") == "greeting\nhello\n"
    restored.kill()
    flags = machine.run(together).splitlines()[-1]
    for number in (1, 2):
        machine.run(on_host(number, together).rstrip() + flags)
    start_cluster(machine, get_block("docs/guides/bootstrap.md", "--name infra0").text)
    assert "hello" in machine.run("etcdctl --endpoints 10.0.1.12:2379 get greeting")


@pytest.mark.soak
@runs("docs/guides/bootstrap.md", start="--name infra0", check="cluster-health")
def test_three_members_form_a_cluster(machine: Machine, start: str, check: str) -> None:
    start_cluster(machine, start)
    output = machine.run(check)
    assert output.count(", started, ") == output.count("is healthy: successfully") == 3
    assert "cluster is healthy" in output


@pytest.mark.soak
@runs("docs/reference/import.md", block="snapshot save")
def test_v3_data_is_migrated(machine: Machine, block: str) -> None:
    machine.serve(f"etcdpy {FIRST_HOST} --listen-peer-urls http://10.0.1.10:2380")
    machine.run("etcdctl --endpoints 10.0.1.10:2379 put greeting hello")
    machine.serve(block)
    assert machine.run("etcdctl get greeting") == "greeting\nhello\n"


@pytest.mark.soak
@runs("docs/reference/import.md", plan="default.etcd --dry-run")
@runs("docs/guides/migrate.md", block="default.etcd --name")
def test_a_directory_of_etcd_is_imported(machine: Machine, plan: str, block: str) -> None:
    shutil.copy(ROOT / "tests/cli/importing/data/etcd-3.7.1.tar.xz", machine.directory)
    machine.run("tar xf etcd-3.7.1.tar.xz")
    assert "last term 2, last index 466" in machine.run(plan)
    shown, *_ = re.findall(
        r"```text\n(.*?)```", (ROOT / "docs/guides/migrate.md").read_text(), re.S
    )
    output = machine.serve(block).output().splitlines()
    assert [line for line in shown.splitlines() if line not in output] == []
    assert "value 360" in machine.run("etcdctl --user root:rootpw get /app/0")


@pytest.mark.slow
@runs("docs/guides/bootstrap.md", block="/new?size=3")
def test_a_discovery_url_is_generated(machine: Machine, block: str) -> None:
    machine.serve(f"etcdpy --discovery-service {FIRST_HOST.replace('10.0.1.10', '10.0.2.20')}")
    assert machine.localize("http://10.0.2.20:2379/v2/keys/_etcd/registry/") in machine.run(block)


@pytest.mark.soak
@runs("docs/reference/proxies.md", block="--resolver-prefix")
def test_a_proxy_registers_itself(machine: Machine, block: str) -> None:
    machine.serve(f"etcdpy {FIRST_HOST}")
    machine.start(block)
    members = "etcdctl --endpoints 10.0.2.1:23790 member list || true"
    listed = machine.localize(", 10.0.2.1:23790, ")
    wait_until(lambda: listed in machine.run(members), LONG_DEADLINE_S, "the registration")


@pytest.mark.soak
@runs(
    "docs/runbooks/restore-from-backup.md",
    listing='backup list "',
    clear="systemctl stop",
    restore='"$ETCD_BACKUP_URL" --data-dir',
    own="chown",
    from_file="etcdpy snapshot restore",
)
@runs("docs/runbooks/backup-target.md", check="etcdpy verify")
@runs("docs/runbooks/salvage.md", salvage="etcdpy salvage")
def test_the_runbooks_bring_the_data_back(
    machine: Machine,
    *,
    listing: str,
    clear: str,
    restore: str,
    own: str,
    from_file: str,
    check: str,
    salvage: str,
) -> None:
    settings = (
        "ETCD_NAME=infra0 ETCD_JOIN=http://127.0.0.1:2380 ETCD_CLUSTER_SIZE=1"
        " ETCD_INITIAL_ADVERTISE_PEER_URLS=http://127.0.0.1:2380"
        " ETCD_BACKUP_URL=backups ETCD_BACKUP_KEY_FILE=backup.key"
    )
    machine.run(f"mkdir -p /var/lib/etcdpy; printf '%s\\n' {settings} > etcdpy.env")
    machine.run("openssl rand -hex 32 > backup.key")
    start = "set -a; . ./etcdpy.env; etcdpy --data-dir /var/lib/etcdpy/data"

    def run(block: str) -> str:
        block = block.replace("/etc/", "./").replace("etcdpy:", f"{os.getuid()}")
        return machine.run(f"systemctl() {{ :; }}\n{block}")

    member = machine.serve(start)
    machine.run("etcdctl put greeting hello")
    wait_until(lambda: "-2 " in run(f"{listing.strip()} || true"), DEADLINE_S, "the shipping")
    assert "result: intact" in run(check)
    member.kill()
    run(f"{salvage.strip()} || [ $? = 1 ]; mv salvaged.db backup.db")
    for block in (restore, from_file):
        run(clear + block + own)
        member = machine.serve(start)
        assert machine.run("etcdctl get greeting") == "greeting\nhello\n"
        member.kill()


@pytest.mark.soak
@runs("docs/runbooks/free-space.md", compact="compaction", disarm="disarm")
@runs("docs/runbooks/corrupt-alarm.md", compare="hashkv")
@runs("docs/runbooks/slow-disk.md", latency="fsync")
@runs("docs/runbooks/overload.md", top="etcdctl top")
def test_the_runbooks_inspect_and_free_a_full_member(
    machine: Machine, *, compact: str, disarm: str, compare: str, latency: str, top: str
) -> None:
    machine.serve("etcdpy --quota-backend-bytes 500000 --listen-metrics-urls http://10.0.1.10:2381")
    put = "printf %0200000d 0 | etcdctl put a"
    assert "space exceeded" in machine.run(f"for _ in 1 2 3 4; do {put} || break; done")
    assert "alarm:NOSPACE" in machine.run(compare)
    assert len(machine.run(latency).splitlines()) == 2
    assert "MS/S*" in machine.run(top)
    machine.run(f"{compact}etcdctl defrag\n{disarm}{put}")


@pytest.mark.soak
@runs("docs/runbooks/certificates.md", show="-noout")
@runs("docs/runbooks/network.md", probe="curl")
@runs("docs/runbooks/change-address.md", move="sed")
def test_the_runbooks_show_a_certificate_and_probe_a_peer(
    machine: Machine, *, show: str, probe: str, move: str
) -> None:
    machine.run("etcdpy init prod 10.0.1.12; cp prod/10.0.1.12/*.pem .")
    shown = machine.run(show.replace("/etc/etcdpy/", ""))
    assert "IP Address:10.0.1.12" in shown
    assert shown.count("notAfter") == 2
    machine.serve(
        "etcdpy --listen-peer-urls https://10.0.1.11:2380 --peer-client-cert-auth"
        " --peer-cert-file member.pem --peer-key-file member-key.pem --peer-trusted-ca-file ca.pem"
    )
    assert "etcdserver" in machine.run(probe.replace("/etc/etcdpy/", ""))
    settings = machine.directory / "etcdpy.env"
    settings.write_text("10.0.1.11:2380,10.0.1.12:2380")
    machine.run(move.replace("/etc/", ""))
    assert settings.read_text() == "10.0.1.11:2380,10.0.1.22:2380"


@pytest.mark.slow
@runs("docs/guides/observe.md", start="--enable-log-rotation", change="/config/local/log")
def test_the_log_is_configured(machine: Machine, start: str, change: str) -> None:
    machine.start(start).wait_for(READY, machine.directory / "etcdpy.log")
    assert machine.run(f"{change.rstrip()} -s -w '%{{http_code}}'") == "204"


@pytest.mark.soak
@runs("docs/start/faq.md", start=":4001", switch="export ETCDCTL_API=2\n")
def test_an_old_guide_uses_port_4001(machine: Machine, start: str, switch: str) -> None:
    machine.serve(start)
    command = "etcdctl --no-sync --endpoints http://127.0.0.1:4001 set /a 1"
    assert machine.run(switch + command) == "1\n"


@pytest.mark.soak
@runs("docs/start/faq.md", block="exec-watch")
def test_both_forms_of_exec_watch_see_the_key(machine: Machine, block: str) -> None:
    machine.serve("etcdpy")
    script = machine.directory / "on-change.sh"
    script.write_text("#!/bin/sh\nprintenv ETCD_WATCH_VALUE\n")
    script.chmod(0o755)
    export, *forms = block.splitlines()
    watchers = [machine.start(f"{export}\n{form}") for form in forms]

    def is_seen() -> bool:
        machine.run(f"{V2} set /key {shlex.quote(VALUE)}")
        return all(f"{VALUE}\n" in watcher.output() for watcher in watchers)

    wait_until(is_seen, LONG_DEADLINE_S, "the watchers' output")


@pytest.mark.soak
@runs("docs/start/install.md", block="etcdpy --version")
def test_pip_installs_the_programs(checkout: Machine, block: str) -> None:
    assert "etcd Version: " in checkout.run(f"cd src\n{block}")


@pytest.mark.soak
@runs("docs/guides/upgrade.md", block="pip install .")
def test_an_upgrade_replaces_the_python_of_an_earlier_attempt(
    checkout: Machine, block: str
) -> None:
    programs = f"{block.splitlines()[0].split()[-1]}/bin"
    checkout.run(f"mkdir -p {programs}; ln -s /bin/false {programs}/python3")
    assert "etcdpy Version: " in checkout.run(f"cd src\n{block}{programs}/etcdpy --version")


@pytest.mark.soak
@runs("docs/start/install.md", start="make run", export="$PWD/.venv/bin")
@runs("docs/guides/bootstrap.md", restart="make cluster")
@runs("README.md", write_and_read="colour")
def test_members_run_from_a_checkout(
    checkout: Machine, *, start: str, export: str, restart: str, write_and_read: str
) -> None:
    member = checkout.serve(f"cd src\n{start}")
    assert checkout.run(f"cd src\n{export}etcdctl put a 1") == "OK\n"
    member.kill()
    cluster = checkout.start("cd src\nmake cluster", has_defaults=False)
    cluster.wait_for("ready at")
    assert checkout.run(write_and_read).count(": blue\n") == 3
    (pid,) = re.findall(r"etcdpy2.log\) has process id (\d+)", cluster.output())
    os.kill(int(pid), signal.SIGTERM)
    wait_until(lambda: not Path("/proc", pid).exists(), LONG_DEADLINE_S, "the member's exit")
    checkout.start(f"cd src\n{restart}", has_defaults=False).wait_for("ready at")

"""The unit's restrictions, a read-only root and a random user ID, with the production features.

Members and commands use the build that runs these tests, so `COMPILED=1` covers the compiled one.
"""

import random
import secrets
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from etcdpy.base.system.process import is_compiled
from tests.deploy.network import DEADLINE_S, PROGRAMS, SOURCES, Network
from tests.deploy.systemd import INSTALLED, Service, setting, variables, wait_for_notifications
from tests.harness.certificates import Authority
from tests.style.blocks import get_block

pytestmark = pytest.mark.soak

ETCDPY, STATE, BACKUP = f"{INSTALLED}/etcdpy", "/var/lib/etcdpy", "/mnt/etcdpy-backup"
#: ProtectProc, ProcSubset, UMask, LimitNOFILE, PrivateDevices and ProtectKernelTunables.
_MOUNTS = """
mount -t proc -o hidepid=invisible,subset=pid proc /proc
mount -t tmpfs none /run
for name in null zero full random urandom; do cp -a /dev/$name /run; done
mount --move /run /dev
mount -o remount,bind,ro /sys
umask "$1"
ulimit -n "$2" 2>/dev/null || true
shift 2
exec "$@"
"""
_PROBE = """
import mmap, os, socket
for attempt in (
    lambda: mmap.mmap(-1, 4096, prot=mmap.PROT_WRITE | mmap.PROT_EXEC),
    lambda: socket.socket(socket.AF_NETLINK, socket.SOCK_RAW),
    lambda: open("/proc/meminfo"),
):
    try:
        attempt()
    except OSError:
        print("denied")
print(os.getuid(), os.statvfs("/").f_flag & os.ST_RDONLY)
"""


class HardenedService(Service):
    """The unit under a user ID that has no name. Its volumes belong to that user."""

    def __init__(self, network: Network, name: str, user_id: int) -> None:
        super().__init__(network, name)
        self.volumes["/private-tmp"] = network.directory / name / "tmp"
        self.volumes["/private-tmp"].mkdir()
        for path in self.volumes.values():
            shutil.chown(path, user_id, user_id)
        self.user_id = user_id
        self.privileged = ["sh", "-ec", _MOUNTS, "sh", setting("UMask"), setting("LimitNOFILE")]
        self.dropping = [f"--reuid={user_id}", f"--regid={user_id}", "--clear-groups"]

    def confined(self, command: list[str]) -> list[str]:
        sandbox = [sys.executable, "-I", "-S", str(Path(__file__).with_name("sandbox.py"))]
        return super().confined(
            [*sandbox, "env", f"TMPDIR={self.volumes['/private-tmp']}", *command]
        )

    def offline(self, settings: dict[str, str], *arguments: str) -> str:
        self.launch([ETCDPY, *arguments], settings)
        return self.finish()

    def as_root(self, script: str, settings: dict[str, str]) -> str:
        """Run the manual's commands in the state directory. The test emulates systemctl."""
        path = self.network.directory / f"{self.name}.env"
        own = {name: value for name, value in settings.items() if name != "ETCD_DATA_DIR"}
        path.write_text("".join(f"{k}={self.localize(v)}\n" for k, v in own.items()))
        script = script.replace("/etc/etcdpy.env", str(path))
        script = script.replace(f"{setting('User')}:", f"{self.user_id}:{self.user_id}")
        profile = f"export PATH={PROGRAMS}:$PATH PYTHONPATH={SOURCES}"
        script = f"{profile}; systemctl() {{ :; }}; cd {STATE}\n{script}"
        done = self.run("sh", "-ec", script)
        assert done.returncode == 0, done.stderr
        return done.stdout + done.stderr


@pytest.fixture
def user_id() -> int:
    chosen = random.randrange(100_000, 2_000_000_000)
    print(f"user ID {chosen}")
    return chosen


def secure(services: list[HardenedService]) -> tuple[list[dict[str, str]], list[str]]:
    """Return each member's variables, and etcdctl's flags for the first member."""
    folder = services[0].network.directory / "secrets"
    folder.mkdir()
    authority = Authority(folder)
    pair = authority.issue("member", "member", ips=("127.0.0.1", *(s.address for s in services)))
    client = authority.issue("client", "root")
    for name in ("backup.key", "join.token"):
        (folder / name).write_text(secrets.token_hex(32))
    for path in folder.iterdir():
        shutil.chown(path, services[0].user_id)
    shared = variables("Continuous backup to a directory") | {
        "ETCD_JOIN": ",".join(f"https://{service.address}:2380" for service in services),
        "ETCD_JOIN_TOKEN_FILE": str(folder / "join.token"),
        "ETCD_CLUSTER_SIZE": str(len(services)),
        "ETCD_BACKUP_URL": str(services[0].volumes[BACKUP]),
        "ETCD_BACKUP_KEY_FILE": str(folder / "backup.key"),
        "ETCD_PEER_CERT_ALLOWED_CN": "member",
        "ETCD_BCRYPT_COST": "4",
    }
    for prefix in ("ETCD_", "ETCD_PEER_"):
        shared |= {f"{prefix}CERT_FILE": str(pair.cert), f"{prefix}KEY_FILE": str(pair.key)}
        shared[f"{prefix}TRUSTED_CA_FILE"] = str(authority.path)
        shared[f"{prefix}CLIENT_CERT_AUTH"] = "true"
    found = []
    for service in services:
        service.volumes[BACKUP] = services[0].volumes[BACKUP]
        own = {
            name: value.replace("http://127.0.0.1", f"https://{service.address}")
            for name, value in shared.items()
        }
        found.append(own | {"ETCD_NAME": service.name})
    flags = [f"--cacert={authority.path}", f"--cert={client.cert}", f"--key={client.key}"]
    return found, [f"--endpoints={found[0]['ETCD_ADVERTISE_CLIENT_URLS']}", *flags]


def test_the_restrictions_take_effect(network_with_users: Network, user_id: int) -> None:
    service = HardenedService(network_with_users, "single", user_id)
    service.launch([sys.executable, "-c", _PROBE], {})
    assert service.finish().split() == [*["denied"] * 3, str(user_id), "1"]
    assert ("(compiled)" in service.offline({}, "--version")) == is_compiled()


def test_a_secure_cluster_runs_and_is_restored(network_with_users: Network, user_id: int) -> None:
    services = [HardenedService(network_with_users, f"infra{n}", user_id) for n in range(2)]
    first, (settings, flags) = services[0], secure(services)
    backup, key = (
        settings[0]["ETCD_BACKUP_URL"],
        {"ETCD_BACKUP_KEY_FILE": settings[0]["ETCD_BACKUP_KEY_FILE"]},
    )

    def start_all() -> None:
        listeners = [one.up(own) for one, own in zip(services, settings, strict=True)]
        for service in services:
            service.wait_until(lambda s=service: "ready to serve" in s.log, "ready")
        wait_for_notifications(*listeners)

    def stop_all() -> None:
        assert [service.stop() for service in services] == [0, 0]
        assert [service.log for service in services if "Traceback" in service.log] == []

    start_all()
    for command in ("user add root:secret", "auth enable", "put kept value"):
        first.etcdctl(*flags, *command.split())
    first.etcdctl(*flags, "--user=root:secret", "snapshot", "save", f"{STATE}/backup.db")
    shutil.chown(first.volumes[STATE] / "backup.db", user_id)
    listing = (ETCDPY, "backup", "list", backup)
    first.wait_until(
        lambda: "-2 " in first.run("env", f"PYTHONPATH={SOURCES}", *listing).stdout, "a backup"
    )
    stop_all()

    for source in (f"{STATE}/data", f"{STATE}/backup.db", backup):
        assert "result: intact" in first.offline(key, "verify", source)
    first.offline({}, "salvage", f"{STATE}/data", f"{STATE}/salvaged.db")
    for number, arguments in enumerate(
        (
            ("restore", backup),
            ("import", f"{STATE}/backup.db"),
            ("snapshot", "restore", f"{STATE}/salvaged.db"),
        )
    ):
        alone = f"--initial-cluster={first.name}=https://{first.address}:2380"
        first.offline(settings[0] | {"ETCD_DATA_DIR": f"{STATE}/new{number}"}, *arguments, alone)
        assert "\nkeys: 1\n" in first.offline({}, "verify", f"{STATE}/new{number}")

    runbook = "docs/runbooks/restore-from-backup.md"
    for service, own in zip(services, settings, strict=True):
        service.as_root(get_block(runbook, "systemctl stop").text, own)
    for fragment in ("etcdpy snapshot restore", "chown -R"):
        first.as_root(get_block(runbook, fragment).text, settings[0])
    start_all()
    first.wait_until(lambda: "to a voter" in first.log, "the other member is promoted")
    assert first.etcdctl(*flags, "--user=root:secret", "get", "kept") == "kept\nvalue\n"
    assert "Authentication Status: true" in first.etcdctl(*flags, "auth", "status")
    stop_all()


def test_an_import_as_root_starts_after_the_printed_remedy(
    network_with_users: Network, user_id: int
) -> None:
    service = HardenedService(network_with_users, "single", user_id)
    wait_for_notifications(service.up(variables()))
    service.etcdctl("put", "kept", "value")
    service.etcdctl("snapshot", "save", f"{STATE}/backup.db")
    assert service.stop() == 0
    shutil.rmtree(service.volumes[STATE] / "data")
    remedy = f"chown -R {user_id}:{user_id} {service.volumes[STATE]}/data\n"
    assert remedy in service.as_root(f"{ETCDPY} import backup.db --data-dir {STATE}/data", {})
    with service.up(variables()):
        assert service.process.wait(DEADLINE_S) == 1
    assert "data belongs to root" in service.log
    assert remedy in service.log
    subprocess.run(remedy.split(), check=True)
    wait_for_notifications(service.up(variables()))
    assert service.etcdctl("get", "kept") == "kept\nvalue\n"

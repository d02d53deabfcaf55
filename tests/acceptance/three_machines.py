"""Three machines on loopback addresses, on which a guide's blocks run over `ssh`.

The blocks run as they are written, apart from addresses, ports and system paths. `ssh` runs its
command here, in the machine's folder. `systemctl` and `etcdpy install` need root and systemd, so
they hand their arguments to this process, which owns the members.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from etcdpy.cli.init import variables
from tests.acceptance.environment import plain_environment
from tests.harness.certificates import Authority
from tests.harness.deadlines import scaled
from tests.harness.ports import free_port
from tests.harness.process import BareMember, Kind, wait_until
from tests.style.blocks import READY

#: The manual's addresses, and those that replace them.
ADDRESSES = {f"10.0.1.1{number}": f"127.0.0.{number + 1}" for number in range(3)}
DEADLINE_S = scaled(180)
_FUNCTIONS = r"""
ask() {
    echo "$@" > request.tmp; mv request.tmp request
    while [ -e request ]; do sleep 0.05; done
}
systemctl() { rm -f inactive; ask "$@"; [ ! -e inactive ]; }
etcdpy() { if [ "$1" = install ]; then ask "$@"; else command etcdpy "$@"; fi; }
chown() { :; }
scp() { cp -r "$2" "machines/${3//[^0-9.]/}/"; }
ssh() { (cd "machines/${1#root@}"; shift; bash -c "$*"); }
export -f ask systemctl etcdpy chown
"""


class _Service(BareMember):
    """An etcdpy that gets its settings as systemd passes them."""

    def environment(self) -> dict[str, str]:
        return super().environment() | variables.parse((self.directory / "etcdpy.env").read_text())


def _wait_for(member: BareMember, text: str) -> None:
    wait_until(lambda: member.has_died or text in member.log_text(), DEADLINE_S, text)
    assert member.is_running, member.log_tail()


class Machines:
    """The machines and, in `directory`, the workstation, which has `etcd-ca.pem`."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._ports = {port: str(free_port()) for port in ("2379", "2380", "2381", "12379")}
        self._services: dict[tuple[str, str], BareMember] = {}
        self._stopping: set[BareMember] = set()
        (directory / "backup").mkdir()
        self._authority = authority = Authority(directory)
        self._pair = authority.issue("etcd", "etcd", ips=tuple(ADDRESSES.values()))
        shutil.copy(authority.path, directory / "etcd-ca.pem")

    def localize(self, text: str) -> str:
        """Replace the manual's addresses and ports."""
        text = re.sub(r"10\.0\.1\.1\d", lambda found: ADDRESSES[found[0]], text)
        return re.sub(r"(?<=[: ])(2379|238[01]|12379)\b", lambda port: self._ports[port[0]], text)

    def start_etcd(self, client_port: int) -> None:
        """Start or restart etcd on all machines, with TLS for clients and peers."""
        peers = ",".join(f"{host}=https://{host}:2380" for host in ADDRESSES.values())
        for host in ADDRESSES.values():
            if old := self._services.get((host, "etcd")):
                old.kill()
            flags = self.localize(
                f"--name={host} --initial-cluster={peers} --snapshot-count=50"
                f" --listen-client-urls=https://{host}:{client_port}"
                f" --advertise-client-urls=https://{host}:{client_port}"
                f" --listen-peer-urls=https://{host}:2380"
                f" --initial-advertise-peer-urls=https://{host}:2380"
            ).split()
            flags += [*self._pair.flags(), *self._pair.flags("peer-"), "--data-dir=etcd/default"]
            flags.append(f"--peer-trusted-ca-file={self._authority.path}")
            member = BareMember(Kind.ETCD, self._folder(host), *flags, name="etcd")
            self._services[host, "etcd"] = member
            member.launch()
        for host in ADDRESSES.values():
            # The v2 authentication API appears with the cluster's version.
            _wait_for(self._services[host, "etcd"], "enabled capabilities")
            _wait_for(self._services[host, "etcd"], READY)

    def run(self, text: str) -> str:
        """Run commands on the workstation, which must all succeed, and return their output."""
        for path, local in {
            "/opt/etcdpy/bin/": "",
            "/etc/etcdpy.env": "./etcdpy.env",
            "/var/lib/": "./",
            "/mnt/etcdpy-backup": str(self.directory / "backup"),
        }.items():
            text = text.replace(path, local)
        programs = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        log = self.directory / "shell.log"
        with log.open("wb") as file:
            shell = subprocess.Popen(
                ["bash", "-e", "-o", "pipefail", "-c", _FUNCTIONS + self.localize(text)],
                cwd=self.directory,
                env=plain_environment(PATH=programs),
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                start_new_session=True,
            )

        def has_ended() -> bool:
            for request in self.directory.glob("machines/*/request"):
                if self._handle(request.parent.name, *request.read_text().split()):
                    request.unlink()
            return shell.poll() is not None

        try:
            wait_until(has_ended, DEADLINE_S, text)
        finally:
            if shell.poll() is None:
                with suppress(ProcessLookupError):
                    os.killpg(shell.pid, signal.SIGKILL)
                shell.wait()
        assert shell.returncode == 0, f"{text}\n{log.read_text()}"
        return log.read_text()

    def _handle(self, host: str, *words: str) -> bool:
        """Carry out a command, and return whether it has finished."""
        match words:
            case ("install", name, "--no-start"):
                self._install(self._folder(host), name)
            case ("start", "etcdpy"):
                member = _Service(Kind.ETCDPY, self._folder(host), "--data-dir=etcdpy/data")
                self._services[host, "etcdpy"] = member
                (member.directory / "etcdpy").mkdir(exist_ok=True)  # the unit's StateDirectory
                member.launch()
                _wait_for(member, READY)
            case ("is-active", unit):
                if not self._services[host, unit].is_running:
                    (self._folder(host) / "inactive").touch()
            case ("disable", "--now", unit):
                service = self._services[host, unit]
                if service not in self._stopping:
                    self._stopping.add(service)
                    service.send_signal(signal.SIGTERM)
                return not service.is_running
            case _:
                raise AssertionError(f"unknown command on {host}: {words}")
        return True

    def _install(self, machine: Path, name: str) -> None:
        settings = self.localize((machine / name / "etcdpy.env").read_text())
        settings = settings.replace("/etc/etcdpy.token", "/etc/etcdpy/token")
        settings = settings.replace("=/etc/etcdpy/", f"={machine / name}/")
        (machine / "etcdpy.env").write_text(settings.replace("=/var/lib/", f"={machine}/"))
        login = self.directory / "prod/root.sh"
        login.write_text(self.localize(login.read_text()))

    def _folder(self, host: str) -> Path:
        return self.directory / "machines" / host

    def close(self) -> None:
        for member in self._services.values():
            member.kill()

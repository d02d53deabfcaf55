"""Stands in for systemd in a `Machine`: runs a real member as the mock of systemctl is told to."""

import os
import socket
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

from etcdpy.cli.init import variables


class Service:
    def __init__(self, root):
        self.root = root
        self.process = None
        self.state = {}
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(f"\0{root.name}")
        self.socket.settimeout(0.05)
        self.publish(ActiveState="inactive", Result="success")

    def publish(self, **values):
        self.state |= values
        (self.root / "next").write_text("".join(f"{k}={v}\n" for k, v in self.state.items()))
        (self.root / "next").replace(self.root / "systemctl.state")

    def stop(self):
        if self.process:
            self.publish(ActiveState="deactivating")
            self.process.terminate()
            self.process.wait()
            self.process = None

    def start(self):
        Path("/var/lib/etcdpy").mkdir(exist_ok=True)
        text = "\n".join([*self.state["Environment"].split(), Path("/etc/etcdpy.env").read_text()])
        environment = variables.parse(text) | {"NOTIFY_SOCKET": f"@{self.root.name}"}
        self.process = subprocess.Popen(["/opt/etcdpy/bin/etcdpy"], env=environment)
        self.publish(
            ActiveState="activating",
            Result="success",
            StatusText="",
            MainPID=self.process.pid,
            InvocationID=os.urandom(8).hex(),
            ExecMainStartTimestampMonotonic=time.monotonic_ns() // 1000,
        )

    def step(self, verb):
        if verb in ("stop", "restart"):
            self.stop()
        if verb == "stop":
            self.publish(ActiveState="inactive", MainPID=0)
        if verb in ("start", "restart") and not self.process:
            self.start()
        if verb == "daemon-reload\n":
            unit = variables.parse(Path("/etc/systemd/system/etcdpy.service").read_text())
            self.publish(Environment=unit["Environment"])
        if verb in ("enable", "disable"):
            self.publish(UnitFileState=f"{verb}d")
        with suppress(TimeoutError):
            name, _, value = self.socket.recv(65536).decode().partition("=")
            self.publish(**{"ActiveState": "active"} if name == "READY" else {"StatusText": value})
        if self.process and self.process.poll() is not None:
            self.process = None
            self.publish(ActiveState="activating", Result="exit-code", MainPID=0)


if __name__ == "__main__":
    service = Service(Path(sys.argv[1]))
    with open(service.root / "systemctl.log", "a+") as commands:
        print(os.readlink("/proc/self"), flush=True)
        while True:
            service.step(commands.readline().partition(" ")[0])

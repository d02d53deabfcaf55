"""Every wait without a time limit notices that its member's machine is gone.

One member plays all machines, each at its own loopback address in a private network. The kernel's
timers take 45 real seconds, so all the waits run side by side.
"""

import json
import os
import shlex
import subprocess
import sys
import time
from base64 import b64encode

import pytest

from tests.deploy.network import DEADLINE_S, SOURCES
from tests.harness.originals import find_original
from tests.harness.process import ROOT, tied_to_parent
from tests.harness.secure import Files

pytestmark = pytest.mark.slow

OFF, REBOOTED, SPARE = (f"http://127.0.0.{number}:2379" for number in (2, 3, 4))
LOCAL = "http://127.0.0.1:2379"
PAUSED = "http://127.0.0.1:3379"
#: At first the spare is down, so that every client chooses the machine that will vanish.
BEFORE = "ip daddr 127.0.0.4 tcp dport 2379 reject with tcp reset"
#: A machine that has booted sends nothing on an old connection, but resets it if a packet arrives.
AFTER = """
ip daddr 127.0.0.2 drop
ip saddr 127.0.0.2 drop
ip daddr 127.0.0.5 tcp dport 2379 reject
ip saddr 127.0.0.5 ip protocol tcp drop
ip daddr 127.0.0.1 tcp dport 2443 drop
ip saddr 127.0.0.1 tcp sport 2443 drop
ip daddr 127.0.0.3 tcp dport 2379 reject with tcp reset
ip saddr 127.0.0.3 tcp flags & rst == 0 drop
"""
#: Watches that lose all of their endpoints until the network returns.
CUT_OFF = {
    "one endpoint": OFF,
    "handler": OFF,
    "two endpoints": f"{OFF},{OFF}",
    "firewall": "http://127.0.0.5:2379",
    "TLS": "https://127.0.0.1:2443",
}
PYTHON = shlex.quote(sys.executable)
ETCDPY = f"{PYTHON} -m etcdpy"
ETCDCTL = f"{PYTHON} -m etcdpy.cli.etcdctl"
CURL = "curl -fsN --retry 100 --retry-delay 1 --retry-all-errors"
CLIENT = f"""
import etcdpy
for event in etcdpy.Client("{OFF},{SPARE}").watch("key"):
    print(event.value)
"""
ASYNC_CLIENT = f"""
import asyncio, etcdpy
async def main():
    async with etcdpy.AsyncClient("{OFF},{SPARE}") as client, client.watch("key") as watch:
        async for event in watch:
            print(event.value)
asyncio.run(main())
"""
#: Our clients' watches require a leader, which makes the gRPC proxy poll its member.
GRPC_CLIENT = r"""
import grpc, queue
requests = queue.Queue()
requests.put(b"\n\x05\n\x03key")  # a WatchCreateRequest
channel = grpc.insecure_channel("127.0.0.1:4003")
for response in channel.stream_stream("/etcdserverpb.Watch/Watch")(iter(requests.get, None)):
    print(response)
"""
PROXIES = {
    4001: "--proxy on --data-dir proxy --listen-client-urls http://127.0.0.1:4001"
    " --initial-cluster default=http://127.0.0.1:2380",
    4002: f"gateway start --endpoints {OFF} --listen-addr 127.0.0.1:4002",
    4003: f"grpc-proxy start --endpoints {OFF},{SPARE} --listen-addr 127.0.0.1:4003",
    4005: f"gateway start --endpoints {PAUSED} --listen-addr 127.0.0.1:4005",
}


def list_waits():
    """Return the command of each wait, and what it prints once it has noticed."""
    stream = "curl -sN 'http://127.0.0.1:{}/v2/keys/dir/key?wait=true&stream=true'".format
    v2 = (
        "ETCDCTL_API=2 {} --no-sync --timeout 60s --endpoints {}"
        " exec-watch -r /dir -- printenv ETCD_WATCH_VALUE"
    ).format
    v3 = f"{ETCDCTL} --dial-timeout 60s watch key --endpoints"
    scripts = f"MEMBERS='{OFF} {SPARE}' sh {shlex.quote(str(ROOT))}/examples/curl"
    waits = {
        "exec-watch, rebooted": (v2(ETCDCTL, REBOOTED), "retrying"),
        "exec-watch, spare": (v2(ETCDCTL, f"{OFF},{SPARE}"), "new-value"),
        "watch": (f"{v3} {OFF},{SPARE}", "new-value"),
        "watch without pings": (f"{v3} {OFF},{SPARE} --keepalive-time 0", "new-value"),
        "Client": (f"{PYTHON} -uc '{CLIENT}'", "new-value"),
        "AsyncClient": (f"{PYTHON} -uc '{ASYNC_CLIENT}'", "new-value"),
        "v2 proxy": (stream(4001), "exit 18"),
        "gateway": (stream(4002), "exit"),
        "gRPC proxy": (f"{PYTHON} -uc '{GRPC_CLIENT}'", "new-value"),
        "follow.sh": (f"{scripts}/follow.sh /dir 1", "new-value"),
        "mirror.sh": (f"{scripts}/mirror.sh /dir listing cat listing", "new-value"),
        "discovery": (
            f"{ETCDPY} --proxy on --data-dir discovering --discovery {OFF}/v2/keys/token"
            " --listen-client-urls http://127.0.0.1:4004",
            "waiting for other nodes",
        ),
    }
    if original := find_original("etcdctl"):  # needs minutes for a machine that stays off
        waits["etcd's exec-watch, rebooted"] = (v2(shlex.quote(original), REBOOTED), "exit 4")
    return waits


class Shell:
    """Runs command lines in the private network."""

    def __init__(self, network):
        self.directory = network.directory
        self._processes = network.processes
        self._shell = [*network.enter, "setpriv", "--pdeathsig=KILL"]
        self._shell += ["unshare", "--pid", "--kill-child", "--mount-proc"]  # leaves no orphans
        self._shell += ["env", "-i", f"--chdir={self.directory}"]
        self._shell += [f"PATH={os.environ['PATH']}", f"PYTHONPATH={SOURCES}", "sh", "-c"]

    def run(self, line):
        subprocess.run(
            [*self._shell, line], check=True, stdout=subprocess.DEVNULL, timeout=DEADLINE_S
        )

    def start(self, name, line):
        command = tied_to_parent([*self._shell, f"{line}; echo exit $?"])
        with (self.directory / f"{name}.log").open("wb") as log:
            self._processes.append(subprocess.Popen(command, stdout=log, stderr=log))

    def output_of(self, name):
        return (self.directory / f"{name}.log").read_text()

    def filter_packets(self, rules):
        chain = f"chain input {{ type filter hook input priority 0\n{rules}\n}}"
        self.run(f"echo 'flush table ip test; table ip test {{ {chain}; }}' | nft -f -")

    def write_until(self, value, texts):
        """Keep writing a value with both APIs, until each named command has printed its text."""
        put = json.dumps({"key": "a2V5", "value": b64encode(value.encode()).decode()})
        deadline_s = time.monotonic() + DEADLINE_S
        while deaf := [name for name, text in texts.items() if text not in self.output_of(name)]:
            if time.monotonic() > deadline_s:
                pytest.fail("\n".join(f"{name}: {self.output_of(name)[-200:]!r}" for name in deaf))
            self.run(f"{CURL} -XPUT {LOCAL}/v2/keys/dir/key -d value={value}")
            self.run(f"{CURL} {LOCAL}/v3/kv/put -d '{put}'")
            time.sleep(1)


@pytest.fixture
def shell(network):
    shell = Shell(network)
    shell.run("ip link set lo up")
    try:
        shell.run("nft add table ip test")
    except subprocess.CalledProcessError:
        pytest.skip("needs nft, and a kernel that supports it")
    return shell


def test_a_watch_gets_its_first_event_from_the_time_of_a_quick_reboot(shell):
    files = Files.make(shell.directory / "files")
    flags = f"--listen-client-urls http://0.0.0.0:2379,{CUT_OFF['TLS']}"
    flags += f" --advertise-client-urls {LOCAL} {shlex.join(files.server.flags(''))}"
    shell.start("member", f"{ETCDPY} --enable-v2 --data-dir member {flags}")
    shell.run(f"{CURL} {LOCAL}/health")
    shell.filter_packets(BEFORE)
    v2 = f"ETCDCTL_API=2 {ETCDCTL} --no-sync --timeout 60s --ca-file {files.authority.path}"
    urls = {"plain": REBOOTED, "TLS": CUT_OFF["TLS"]}
    for name, url in urls.items():
        shell.start(name, f"{v2} -C {url},{SPARE} watch /dir/key")
    shell.run(f"until {CURL} {LOCAL}/v2/stats/store | grep -q '\"watchers\":2'; do sleep 0.1; done")
    shell.filter_packets(f"ip daddr 127.0.0.3 drop{AFTER}")
    shell.run(f"{CURL} -XPUT {LOCAL}/v2/keys/dir/key -d value=meanwhile")
    shell.filter_packets(
        f"tcp flags & rst != 0 accept\ntcp dport 2443 reject with tcp reset{AFTER}"
    )
    shell.write_until("later", dict.fromkeys(urls, "exit"))
    assert [shell.output_of(name) for name in urls] == ["meanwhile\nexit 0\n"] * 2


@pytest.mark.heavy
def test_every_wait_notices_a_vanished_machine(shell):
    shell.filter_packets(BEFORE)
    files = Files.make(shell.directory / "files")
    flags = f"--listen-client-urls http://0.0.0.0:2379,{CUT_OFF['TLS']}"
    flags += f" --advertise-client-urls {OFF} {shlex.join(files.server.flags(''))}"
    shell.start("member", f"{ETCDPY} --enable-v2 --data-dir member {flags}")
    flags = f"--listen-client-urls {PAUSED} --advertise-client-urls {PAUSED}"
    shell.run("mkfifo signals; head -c 1000000 /dev/zero | tr '\\0' x >large")
    shell.start(
        "paused member",
        f"{ETCDPY} --enable-v2 --data-dir paused {flags} --listen-peer-urls http://127.0.0.1:3380"
        " & while read name; do kill -$name $!; done <>signals",
    )
    shell.run(f"{CURL} {PAUSED}/health")
    shell.run(f"{CURL} -XPUT {LOCAL}/v2/keys/token/_config/size -d value=3")
    for port, arguments in PROXIES.items():
        shell.start(port, f"{ETCDPY} {arguments}")
    for port in PROXIES:
        shell.run(f"{CURL} http://127.0.0.1:{port}/health")
    shell.start("idle", f"ETCDCTL_API=2 {ETCDCTL} --no-sync -C {LOCAL} watch --after-index 1 /idle")
    v2 = f"ETCDCTL_API=2 {ETCDCTL} --no-sync --timeout 60s"
    shell.start("first event", f"{v2} -C {OFF},{SPARE} watch /once")
    for name, urls in CUT_OFF.items():
        flags = f"--timeout 5s --ca-file {files.authority.path} -C {urls}"
        command = "watch --forever /once"
        if name == "handler":
            command = "exec-watch --after-index 1 /once -- printenv ETCD_WATCH_VALUE"
        shell.start(name, f"{v2} {flags} {command}")
    watchers = f"{CURL} {LOCAL}/v2/stats/store | grep -q '\"watchers\":{2 + len(CUT_OFF)}'"
    shell.run(f"until {watchers}; do sleep 0.1; done")
    shell.run("echo STOP >signals")
    uploads = {
        "upload": f"{v2} --timeout 1h --total-timeout 1h -C {PAUSED} set /large <large",
        "upload, gateway": "curl -fsS -H Expect: -T large http://127.0.0.1:4005/v2/raw/large",
    }
    for name, line in uploads.items():
        shell.start(name, line)
    waits = list_waits()
    for name, (line, _) in waits.items():
        shell.start(name, line)
    shell.write_until("old-value", dict.fromkeys(waits, "old-value") | {"discovery": "waiting for"})
    noticed = {name: text for name, (_, text) in waits.items()}
    assert not [name for name, text in noticed.items() if text in shell.output_of(name)]

    shell.filter_packets(AFTER)
    shell.run(f"{CURL} -XPUT {LOCAL}/v2/keys/once -d value=meanwhile")
    shell.write_until("new-value", noticed | {"first event": "meanwhile"})
    shell.write_until("new-value", dict.fromkeys(CUT_OFF, "retrying"))
    # A machine that is up may have nothing to report for just as long.
    shell.run(f"{CURL} -XPUT {LOCAL}/v2/keys/idle -d value=event")
    shell.write_until("new-value", {"idle": "event\nexit 0"})

    shell.filter_packets("")
    shell.run("echo CONT >signals")
    resumed = dict.fromkeys(CUT_OFF, "meanwhile") | {"exec-watch, rebooted": "new-value"}
    shell.write_until("new-value", resumed | dict.fromkeys(uploads, "exit 0"))

"""`gateway start`, compared with etcd's: errors, endpoint discovery, forwarding and logs.

Source: spec/v2/cluster.md section 10.
"""

import contextlib
import io
import json
import re
import subprocess
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from etcdpy.cli import main
from etcdpy.cli.serve.tcp_gateway import COMMAND
from tests.harness.certificates import SERVER_AUTH, Authority, client_context
from tests.harness.deadlines import DEADLINE_S
from tests.harness.discovery import DOMAIN
from tests.harness.dns import NameServer
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member, tied_to_parent, wait_until
from tests.harness.reference import in_3_5_wording
from tests.harness.secure import SecureMember

pytestmark = [pytest.mark.slow, pytest.mark.live, pytest.mark.usefixtures("restored_logging")]

OWN = "127.0.0.1:23790"
#: Lines that only etcd logs: its command line and its systemd notification.
ECHO = re.compile(r'.*"msg":"(Running: |[a-z ]+ init daemon)".*\n')
REFUSED = [
    "start --foo",
    "-x",
    "--help start",
    "-h",
    "start -h",
    "start --endpoints",
    "start --retry-delay abc",
    "start --retry-delay 90",
    "start --retry-delay 5x",
    "start --retry-delay=",
    "start --retry-delay=1.5.h",
    "start --insecure-discovery=maybe",
    "start extra --listen-addr foo",
    "start --endpoints foo",
    "start --endpoints http://foo",
    "start --endpoints a:b:c",
    "start --endpoints=",
    "start --listen-addr=:23790",
    "start --listen-addr 127.0.0.1:2379",
    f"start --listen-addr {OWN} --endpoints https://{OWN}/x,127.0.0.1:1",
    "start --listen-addr 127.0.0.1:abc --endpoints 127.0.0.1:1",
    "start --listen-addr 192.0.2.1:5",
    "--foo start",
    "--endpoints x start",
    "start ---a",
    "start -endpoints a",
]


def command(kind: Kind) -> list[str]:
    return [word for word in kind.command() if word != "--enable-v2"] + ["gateway"]


def test_invalid_flags_get_etcds_error_messages() -> None:
    with ThreadPoolExecutor(2) as pool:
        theirs = list(
            pool.map(run_command, ([*command(Kind.ETCD), *line.split()] for line in REFUSED))
        )
    expected = dict(zip(REFUSED, theirs, strict=True))
    found = {line: run_our_command(line) for line in REFUSED}
    assert found == expected


@pytest.mark.parametrize(
    "flag", ["--endpoints=no.test:1", "--listen-addr=no.test:1", "--discovery-srv=no.test"]
)
@pytest.mark.soak
def test_unknown_names_get_etcds_error_messages(names: NameServer, flag: str) -> None:
    ours, theirs = (run_command(names.private(*command(kind), "start", flag)) for kind in Kind)
    assert ours == theirs
    assert ours[0] == 1


def run_command(args: list[str]) -> tuple[int, str, str]:
    result = subprocess.run(
        args,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    return result.returncode, result.stdout, in_3_5_wording(ECHO.sub("", result.stderr))


def run_our_command(line: str) -> tuple[int, str, str]:
    """Return our command's output without the example in its help, which etcd does not have."""
    out = io.StringIO()
    err = io.StringIO()
    with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
        code = main.main(["gateway", *line.split()])
    shown = [
        text.getvalue().removesuffix(COMMAND.example).replace("etcdpy", "etcd")
        for text in (out, err)
    ]
    return code, shown[0], shown[1]


class Gateway:
    """A gateway as a process."""

    def __init__(
        self, kind: Kind, directory: Path, *flags: str, names: NameServer | None = None
    ) -> None:
        self.kind = kind
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.log_path = directory / f"gateway-{kind}.log"
        args = [*command(kind), "start", f"--listen-addr=127.0.0.1:{self.port}", *flags]
        environment = Member(kind, directory / kind).environment()
        with self.log_path.open("wb") as log:
            self.process = subprocess.Popen(
                tied_to_parent(names.private(*args) if names else args),
                env=environment,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def lines(self) -> list[dict[str, Any]]:
        """Return the log lines without instance-specific details."""
        output = [json.loads(line) for line in ECHO.sub("", self.log_path.read_text()).splitlines()]
        for line in output:
            assert isinstance(line.pop("ts"), float) or self.kind is Kind.ETCD
            assert re.fullmatch(r"\w+/\w+\.\w+:\d+", line.pop("caller"))
            if self.kind is Kind.ETCD and str(line.get("interval")).endswith("ms"):
                line["interval"] = int(line["interval"].removesuffix("ms")) / 1000
        return output

    def wait_for(self, text: str) -> None:
        def is_logged() -> bool:
            return text in self.log_path.read_text() or self.process.poll() is not None

        wait_until(is_logged, DEADLINE_S, f"{text!r} in {self.log_path.read_text()}")
        assert text in self.log_path.read_text()


@contextmanager
def gateways(
    directory: Path, *flags: str, names: NameServer | None = None
) -> Iterator[Sequence[Gateway]]:
    """Run a gateway of each kind, etcdpy's first."""
    both = [Gateway(kind, directory, *flags, names=names) for kind in Kind]
    try:
        for gateway in both:
            gateway.wait_for("ready to proxy client requests")
        yield both
    finally:
        for gateway in both:
            gateway.process.terminate()
        codes = [gateway.process.wait(DEADLINE_S) for gateway in both]
    assert codes == [-15, -15]


def read_through(gateway: Gateway, member: Member) -> int:
    """Return the status of a read through a gateway."""
    through = Member(member.kind, member.directory)
    through.client_port = gateway.port
    return through.request("GET", "/v2/keys/").status


def test_an_endpoint_is_deactivated_while_down_and_then_reactivated(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path / "m") as member:
        member.start()
        dead = f"127.0.0.1:{free_port()}"
        alive = f"127.0.0.1:{member.client_port}"
        flags = (f"--endpoints={dead},http://{alive}", "--retry-delay=300ms")
        with gateways(tmp_path, *flags) as both:
            for gateway in both:
                for _ in range(3):
                    assert read_through(gateway, member) == 200
                gateway.wait_for("deactivated endpoint")
            member.kill()
            for gateway in both:
                with pytest.raises(OSError):  # noqa: PT011 - closed or reset
                    read_through(gateway, member)
            for gateway in both:  # otherwise only one gateway might retry while the member is down
                gateway.wait_for(f'(stay inactive for another interval)","address":"{alive}"')
            member.start()
            for gateway in both:
                gateway.wait_for('"msg":"activated"')
                assert read_through(gateway, member) == 200
            ours, theirs = (gateway.lines() for gateway in both)
        kinds = [{json.dumps(line, sort_keys=True) for line in lines} for lines in (ours, theirs)]
        assert kinds[0] == kinds[1]
        assert ours[:2] == theirs[:2]


@pytest.fixture
def names(tmp_path: Path) -> Iterator[NameServer]:
    directory = tmp_path / "names"
    directory.mkdir()
    with NameServer(directory) as server:
        server.private("true")  # skips if processes cannot be given a private DNS server
        server.add(f"n.{DOMAIN}", "A", "127.0.0.1")
        yield server


def test_srv_records_select_endpoints_by_priority(tmp_path: Path, names: NameServer) -> None:
    with Member(Kind.ETCD, tmp_path / "m") as member:
        member.start()
        near = member.client_port
        far = free_port()
        names.add(f"_etcd-client-x._tcp.{DOMAIN}", "SRV", f"1 5 {far} n.{DOMAIN}.")
        names.add(f"_etcd-client-x._tcp.{DOMAIN}", "SRV", f"0 5 {near} n.{DOMAIN}.")
        flags = ("--discovery-srv", DOMAIN, "--discovery-srv-name=x", "--insecure-discovery")
        with gateways(tmp_path, *flags, names=names) as both:
            for gateway in both:
                assert [read_through(gateway, member) for _ in range(3)] == [200] * 3
            ours, theirs = (gateway.lines() for gateway in both)
        assert ours == theirs
        assert ours[-1]["endpoints"] == [f"n.{DOMAIN}.:{near}", f"n.{DOMAIN}.:{far}"]


def is_serving(member: Member) -> bool:
    return "ready to serve" in member.log_text()


def test_only_verified_srv_endpoints_are_used(tmp_path: Path, names: NameServer) -> None:
    """etcdpy requires a certificate for the domain, whereas etcd only needs to connect."""
    authority = Authority(tmp_path)
    pair = authority.issue("good", dns=(DOMAIN,), ips=("127.0.0.1",), usages=(SERVER_AUTH,))
    outsider = authority.issue("bad", dns=("other.test",), usages=(SERVER_AUTH,))
    members = [
        SecureMember(
            Kind.ETCDPY, tmp_path / name, *one.flags(), name=name, tls=client_context(authority)
        )
        for name, one in (("good", pair), ("bad", outsider))
    ]
    with members[0] as good, members[1] as bad:
        for member in (good, bad):
            member.launch()
            service = f"_etcd-client-ssl._tcp.{DOMAIN}"
            names.add(service, "SRV", f"0 0 {member.client_port} n.{DOMAIN}.")
        names.add(f"_etcd-client._tcp.{DOMAIN}", "SRV", f"0 0 1 n.{DOMAIN}.")
        for member in (good, bad):
            wait_until(partial(is_serving, member), DEADLINE_S, "ready")
        flags = ("--discovery-srv", DOMAIN, f"--trusted-ca-file={authority.path}")
        with gateways(tmp_path, *flags, names=names) as both:
            ours, theirs = (gateway.lines() for gateway in both)
    assert ours[-1]["endpoints"] == [f"n.{DOMAIN}.:{good.client_port}"]
    warned = ours[-2]
    warned_there = theirs[-2]
    assert warned["msg"] == warned_there["msg"] == "failed to validate discovered endpoints"
    insecure = f'"http://n.{DOMAIN}.:1" is insecure'
    assert warned_there["error"] == insecure
    assert warned["error"].endswith(f",{insecure}")
    assert f'"https://n.{DOMAIN}.:{bad.client_port}" failed to dial (' in warned["error"]

"""Members and etcdctl name an expired or rejected certificate, instead of a lost quorum."""

import re
import subprocess
import sys
from pathlib import Path

import pytest
from cryptography import x509

from etcdpy.base.manual import MANUAL
from tests.cli.etcdctl.in_process import run
from tests.harness.certificates import Authority, Pair, client_context
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import ROOT, Kind, wait_until
from tests.harness.secure import Files, SecureCluster, SecureMember, wait_for_condition

pytestmark = pytest.mark.slow

RUNBOOK = f"see {MANUAL}/runbooks/certificates.md"
GAUGE = re.compile(r'^etcdpy_certificate_expiry_timestamp_seconds\{file="(.*)"\} (.*)$', re.M)


def expiry_of(path: Path) -> float:
    return x509.load_pem_x509_certificate(path.read_bytes()).not_valid_after_utc.timestamp()


def date_of(path: Path) -> str:
    expiry = x509.load_pem_x509_certificate(path.read_bytes()).not_valid_after_utc
    return f"{expiry:%Y-%m-%d %H:%M:%S} UTC"


def gauges_of(member: SecureMember) -> dict[Path, float]:
    page = member.request("GET", "/metrics").body.decode()
    return {Path(path): float(value) for path, value in GAUGE.findall(page)}


def wait_for_hint(member: SecureMember, authority: Authority, pair: Pair | None, hint: str) -> str:
    """Return the errors of a `cluster status` that has `hint`. Its probes may time out."""
    variables = {"ETCDCTL_ENDPOINTS": member.client_url, "ETCDCTL_CACERT": str(authority.path)}
    if pair:
        variables |= {"ETCDCTL_CERT": str(pair.cert), "ETCDCTL_KEY": str(pair.key)}
    seen = [""]

    def is_shown() -> bool:
        seen[0] = run(["cluster", "status", "--command-timeout=1s"], variables, b"", "/")[
            2
        ].decode()
        return hint in seen[0]

    wait_until(is_shown, DEADLINE_S, f"etcdctl prints {hint!r}")
    return seen[0]


def test_members_name_the_certificate_that_costs_the_quorum(tmp_path: Path) -> None:
    files = Files.make(tmp_path / "files")
    authority = files.authority
    with SecureCluster(Kind.ETCDPY, tmp_path, 0, tls=files.context(), steady=False) as cluster:
        for name in ("m0", "m1"):
            flags = [*files.flags(), *authority.issue(name).flags("peer-")]
            flags += [f"--peer-trusted-ca-file={authority.path}"]
            cluster.members.append(
                SecureMember(
                    Kind.ETCDPY,
                    tmp_path / name,
                    *flags,
                    name=name,
                    tls=files.context(),
                    has_peer_tls=True,
                )
            )
        cluster.introduce()
        first, second = cluster.start().members
        second.kill()
        expired = authority.issue("m1", days=-1).cert
        second.launch()
        own = f"the certificate {expired} expired on {date_of(expired)}"
        for member, cause in ((second, own), (first, "m1: tls: failed to verify certificate")):
            text = wait_for_condition(member, cause)
            assert text.endswith(RUNBOOK)
            assert "recover" not in text
        assert second.wait_for_log(f"E | embed: {own}").count(f"E | embed: {own}") == 1
        assert "recover" not in wait_for_hint(second, authority, files.client, own)

        Authority(authority.directory, "other ca").issue("m1")
        wait_for_condition(second, "m0: remote error: tls: unknown certificate authority")
        authority.issue("m1")
        second.wait_ready(DEADLINE_S)


def test_a_new_member_names_the_certificate_that_keeps_it_waiting(tmp_path: Path) -> None:
    files = Files.make(tmp_path / "files")
    peer = files.authority.issue("peer", ips=("127.0.0.9",))
    flags = [*files.flags(), *peer.flags("peer-"), f"--peer-trusted-ca-file={files.authority.path}"]
    with SecureCluster(
        Kind.ETCDPY, tmp_path, 2, *flags, tls=files.context(), steady=False
    ) as cluster:
        for member in cluster.members:
            member.launch()
        text = wait_for_condition(cluster.members[0], RUNBOOK)
        assert "failed to verify certificate" in text
        assert "recover" not in text


def test_etcdctl_names_the_certificate_that_fails(tmp_path: Path) -> None:
    files = Files.make(tmp_path / "files")
    authority = files.authority
    old = authority.issue("old", days=-1)
    foreign = Authority(tmp_path, "other ca").issue("foreign")
    with SecureMember(Kind.ETCDPY, tmp_path / "m", *files.flags(), tls=files.context()) as member:
        member.start()
        hints = {
            None: "pass --cert and --key",
            old: f"the client certificate {old.cert} expired on {date_of(old.cert)}",
            foreign: f"the server rejected the client certificate {foreign.cert}",
        }
        for pair, hint in hints.items():
            wait_for_hint(member, authority, pair, hint)

        def is_shown_without_dependencies() -> bool:
            words = [sys.executable, "-S", "-m", "etcdpy.cli.etcdctl", "get", "k"]
            words += [f"--endpoints={member.client_url}", f"--cacert={authority.path}"]
            words += [f"--cert={old.cert}", f"--key={old.key}", "--command-timeout=1s"]
            done = subprocess.run(words, cwd=ROOT, capture_output=True, text=True, check=False)
            assert "cryptography" not in done.stderr
            return hints[old] in done.stderr

        wait_until(is_shown_without_dependencies, DEADLINE_S, hints[old])
        authority.issue("server", days=-1)
        hint = "the server's certificate has expired"
        assert "quorum" not in wait_for_hint(member, authority, files.client, hint)
        assert "does not look like a TLS handshake" not in member.log_text()


def test_the_gauge_follows_the_certificates_in_use(tmp_path: Path) -> None:
    files = Files.make(tmp_path / "files")
    bundle = files.authority.path
    server = files.server
    expected = {bundle: expiry_of(bundle), server.cert: expiry_of(server.cert)}
    for days in (-1, 5000):  # neither has issued the member's certificate
        other = Authority(tmp_path, f"ca {days}", days=days)
        bundle.write_bytes(other.path.read_bytes() + bundle.read_bytes())
    unused = files.authority.issue("unused", days=-1).flags("peer-")  # the peer URL is http://
    flags = [*files.flags(), *unused]
    with SecureMember(Kind.ETCDPY, tmp_path / "m", *flags, tls=files.context()) as member:
        member.start()
        assert gauges_of(member) == expected
        renewed = files.authority.issue("renewed", days=700)
        renewed.cert.replace(server.cert)
        assert gauges_of(member) == expected  # without its key, the former one stays in use
        renewed.key.replace(server.key)
        assert gauges_of(member) == expected | {server.cert: expiry_of(server.cert)}
        assert "expired on" not in member.log_text()


def test_the_gauge_omits_what_nobody_verifies(tmp_path: Path) -> None:
    flags = ["--auto-tls", "--peer-auto-tls"]
    tls = client_context(None)
    with SecureMember(Kind.ETCDPY, tmp_path, *flags, tls=tls, has_peer_tls=True) as member:
        member.start()
        assert [path.parent.name for path in gauges_of(member)] == ["client"]

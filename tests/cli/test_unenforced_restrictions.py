"""A process does not start with a restriction on certificates that would keep nobody out."""

from pathlib import Path

import pytest

from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import BareMember, Kind, wait_until
from tests.harness.secure import Files

pytestmark = pytest.mark.slow

#: What a member, a v2 proxy and a gRPC proxy log once they have accepted their settings.
STARTED = (" is ready at ", "proxy: using peer urls", "listening for gRPC proxy")
CERT = "--cert-file={cert} --key-file={key}"
PEER_CERT = "--peer-cert-file={cert} --peer-key-file={key}"
PROXY = "--proxy=on --initial-cluster=a=http://{peer}"


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Files:
    return Files.make(tmp_path_factory.mktemp("files"))


def urls(scheme: str) -> str:
    """Return the flags that give both ports this scheme."""
    return (
        f"--listen-client-urls={scheme}://{{client}} --advertise-client-urls={scheme}://{{client}}"
        f" --listen-peer-urls={scheme}://{{peer}}"
    )


def refusal_of(directory: Path, files: Files, words: str, text: str = "", **environ: str) -> str:
    """Return the log of a process that exits by itself, or "" if it starts.

    With `text`, the process gets a configuration file that ends with it.
    """
    values = {name: f"127.0.0.1:{free_port()}" for name in ("client", "peer", "other")}
    values |= {"cert": files.server.cert, "key": files.server.key, "ca": files.authority.path}
    options = words.format_map(values).split()
    if text:
        usual = "listen-client-urls: http://{client}\nadvertise-client-urls: http://{client}\n"
        if "listen-peer-urls" not in text:
            usual += "listen-peer-urls: http://{peer}\n"
        (directory / "c.yml").write_text((usual + text).format_map(values))
        options.append(f"--config-file={directory}/c.yml")
    with BareMember(Kind.ETCDPY, directory, *options) as process:
        variables = process.environment() | environ
        process.environment = lambda: variables
        process.launch()

        def is_decided() -> bool:
            return not process.is_running or any(line in process.log_text() for line in STARTED)

        wait_until(is_decided, DEADLINE_S, "it starts or exits")
        if process.is_running:
            return ""
        assert process.wait_exit() == 1
        return process.log_text()


@pytest.mark.parametrize(
    ("scheme", "words", "remedy"),
    [
        ("http", "--client-cert-auth", "use https:// in --listen-client-urls"),
        ("http", CERT + " --trusted-ca-file={ca}", "use https:// in --listen-client-urls"),
        ("http", "--peer-client-cert-auth", "use https:// in --listen-peer-urls"),
        ("http", PROXY + " --client-cert-auth", "use https:// in --listen-client-urls"),
        ("https", f"{PEER_CERT} --auto-tls --client-cert-auth", "replace --auto-tls"),
        ("https", f"{CERT} --peer-auto-tls --peer-trusted-ca-file={{ca}}", "replace --peer-auto"),
        ("https", PROXY + " --auto-tls --trusted-ca-file={ca}", "replace --auto-tls"),
        ("https", f"{CERT} {PEER_CERT} --client-cert-auth", "set --trusted-ca-file"),
        ("https", f"{CERT} {PEER_CERT} --peer-client-cert-auth", "set --peer-trusted-ca-file"),
        ("https", f"{CERT} {PROXY} --client-cert-auth", "set --trusted-ca-file"),
    ],
)
def test_a_restriction_without_effect_stops_the_start(
    tmp_path: Path, files: Files, scheme: str, words: str, remedy: str
) -> None:
    assert remedy in refusal_of(tmp_path, files, f"{urls(scheme)} {words}")


def test_a_grpc_proxy_needs_a_ca_for_its_revocation_list(tmp_path: Path, files: Files) -> None:
    words = "grpc-proxy start --listen-addr={client} --endpoints={other} --client-crl-file=crl"
    assert "set --trusted-ca-file" in refusal_of(tmp_path, files, words)


@pytest.mark.parametrize(
    ("text", "remedy"),
    [
        ("client-cert-auth: true", 'put "client-cert-auth" under client-transport-security'),
        ("peer-client-cert-auth: true", "under peer-transport-security"),
        ("trusted_ca_file: {ca}", "under client-transport-security"),
        ("peer-transport-security:\n  peer-client-cert-auth: true", "under peer-transport-sec"),
        ("peer-transport-security:\n  crl-file: crl", '"peer-crl-file" as a top-level key'),
        ("root_password_file: pw", '"root-password-file" as a top-level key'),
    ],
)
def test_a_misplaced_key_stops_the_start(
    tmp_path: Path, files: Files, text: str, remedy: str
) -> None:
    assert remedy in refusal_of(tmp_path, files, "", text)


@pytest.mark.parametrize(
    ("words", "environ", "remedy"),
    [
        ("--client-cert-auth", {}, 'set "client-cert-auth" under client-transport-security in'),
        ("--peer-cert-allowed-cn=a", {}, 'set "peer-cert-allowed-cn" in'),
        ("", {"ETCD_PEER_CLIENT_CERT_AUTH": "true"}, "ETCD_PEER_CLIENT_CERT_AUTH has no effect"),
        ("", {"ETCD_ROOT_PASSWORD_FILE": "pw"}, "ETCD_ROOT_PASSWORD_FILE has no effect"),
    ],
)
def test_a_restriction_beside_a_configuration_file_stops_the_start(
    tmp_path: Path, files: Files, words: str, environ: dict[str, str], remedy: str
) -> None:
    assert remedy in refusal_of(tmp_path, files, words, "name: a", **environ)


def test_a_restriction_that_is_off_may_be_anywhere(tmp_path: Path, files: Files) -> None:
    text = "client-cert-auth: false\ntrusted-ca-file: ''"
    words = "--client-cert-auth=false"
    assert not refusal_of(tmp_path, files, words, text, ETCD_PEER_CLIENT_CERT_AUTH="false")


@pytest.mark.parametrize("scheme", ["https", "http"])
@pytest.mark.parametrize(
    ("words", "last_line"),
    [("", "  peer-client-cert-auth: true"), ("--peer-client-cert-auth", "")],
    ids=["misplaced, as in many tutorials", "beside the file"],
)
def test_an_ignored_switch_is_harmless_where_the_ca_file_requires_certificates(
    tmp_path: Path, files: Files, scheme: str, words: str, last_line: str
) -> None:
    text = (
        f"listen-peer-urls: {scheme}://{{peer}}\n"
        "peer-transport-security:\n"
        "  cert-file: {cert}\n"
        "  key-file: {key}\n"
        "  trusted-ca-file: {ca}\n"
    )
    refusal = refusal_of(tmp_path, files, words, text + last_line)
    assert bool(refusal) == (scheme == "http"), refusal


MUTUAL = (
    f"{CERT} --trusted-ca-file={{ca}} --client-cert-auth"
    f" {PEER_CERT} --peer-trusted-ca-file={{ca}} --peer-client-cert-auth"
)
WORKING = {
    "kubeadm": f"{urls('https')} {MUTUAL} --listen-metrics-urls=http://{{other}}",
    "a plain URL for local clients": (
        f"{urls('https')} {MUTUAL} --listen-client-urls=https://{{client}},http://{{other}}"
    ),
    "peers that are about to move to TLS": (
        f"{urls('http')} {PEER_CERT} --peer-trusted-ca-file={{ca}}"
    ),
    "a plain proxy for members with TLS": (
        f"{urls('http')} {PROXY} {CERT} --trusted-ca-file={{ca}} --peer-client-cert-auth"
    ),
}


@pytest.mark.parametrize("name", WORKING)
def test_a_working_setup_starts(tmp_path: Path, files: Files, name: str) -> None:
    assert not refusal_of(tmp_path, files, WORKING[name])

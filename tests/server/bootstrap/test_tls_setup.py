"""Building TLS from the settings: start-up errors, log messages and generated certificates.

Source: spec/v2/tls.md sections 2 and 5, spec/v2/config.md section 5.
"""

from pathlib import Path
from typing import Any

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.http.tls.ciphers import SUITES, to_openssl
from etcdpy.http.tls.contexts import ServerTls
from etcdpy.http.tls.settings import TlsSettings
from etcdpy.server.bootstrap.tls_setup import build_client_tls, build_peer_tls, build_proxy_tls
from etcdpy.server.member.member_startup import build_tls
from etcdpy.server.settings.config import Config
from tests.harness.certificates import Authority, Pair
from tests.harness.client import Connection
from tests.harness.deadlines import DEADLINE_S
from tests.http.server import ServerThread

HTTPS = ("https://127.0.0.1:1",)
HTTP = ("http://127.0.0.1:1",)


@pytest.fixture
def pair(tmp_path: Path) -> Pair:
    return Authority(tmp_path).issue("server", "server")


def cert_settings(pair: Pair, prefix: str = "") -> dict[str, Any]:
    return {f"{prefix}cert_file": str(pair.cert), f"{prefix}key_file": str(pair.key)}


def build_peer_and_client_tls(config: Config) -> None:
    build_peer_tls(config)
    build_client_tls(config)


def error_of(**values: Any) -> str:
    with pytest.raises(ConfigError) as rejected:
        build_peer_and_client_tls(Config(**values))
    assert rejected.value.exit_code == 1
    return str(rejected.value)


def test_a_url_that_asks_for_tls_needs_a_certificate() -> None:
    assert error_of(listen_client_urls=HTTPS) == (
        "TLS key/cert (--cert-file, --key-file) must be provided for client url"
        " https://127.0.0.1:1 with HTTPS scheme"
    )
    assert error_of(listen_peer_urls=HTTPS) == (
        "cannot listen on TLS for 127.0.0.1:1: KeyFile and CertFile are not presented"
    )
    assert "unixs://a:1" in error_of(listen_client_urls=("unixs://a:1",))


def test_an_unknown_suite_is_named() -> None:
    assert error_of(cipher_suites=("foo",)) == 'unexpected TLS cipher suite "foo"'


def test_every_suite_is_known_to_openssl_or_left_out() -> None:
    assert to_openssl(list(SUITES)).count(":") + 1 == sum(map(bool, SUITES.values()))


def test_a_certificate_without_its_key_is_a_startup_error(pair: Pair) -> None:
    cert = str(pair.cert)
    text = f"KeyFile and CertFile must both be present[key: , cert: {cert}]"
    assert error_of(listen_client_urls=HTTPS, cert_file=cert) == text
    assert error_of(listen_peer_urls=HTTP, peer_cert_file=cert) == text


def test_client_tls_files_are_not_read_for_plain_urls(pair: Pair) -> None:
    config = Config(listen_client_urls=HTTP, cert_file="/nope", key_file="/nope")
    assert build_client_tls(config) is None


def test_a_certificate_for_a_plain_url_is_ignored_with_a_warning(
    pair: Pair, caplog: pytest.LogCaptureFixture
) -> None:
    config = Config(
        listen_client_urls=HTTP,
        listen_peer_urls=HTTP,
        client_cert_auth=True,
        peer_client_cert_auth=True,
        **cert_settings(pair),
        **cert_settings(pair, "peer_"),
    )
    build_peer_tls(config)
    assert build_client_tls(config) is None
    ignored = "Ignored client cert auth for this url."
    assert caplog.messages == [
        "The scheme of peer url http://127.0.0.1:1 is HTTP while peer key/cert files are"
        " presented. Ignored peer key/cert files.",
        "The scheme of peer url http://127.0.0.1:1 is HTTP while client cert auth"
        f" (--peer-client-cert-auth) is enabled. {ignored}",
        "The scheme of client url http://127.0.0.1:1 is HTTP while peer key/cert files are"
        " presented. Ignored key/cert files.",
        "The scheme of client url http://127.0.0.1:1 is HTTP while client cert auth"
        f" (--client-cert-auth) is enabled. {ignored}",
    ]


def test_the_tls_settings_in_use_are_logged(pair: Pair, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO", "etcdpy.embed")
    assert build_client_tls(Config(listen_client_urls=HTTPS, **cert_settings(pair)))
    assert caplog.messages == [
        f"ClientTLS: cert = {pair.cert}, key = {pair.key}, trusted-ca = ,"
        " client-cert-auth = false, crl-file = "
    ]


def test_auto_tls_generates_a_certificate_in_the_data_directory(tmp_path: Path) -> None:
    config = Config(
        data_dir=str(tmp_path / "d"),
        listen_client_urls=HTTPS,
        listen_peer_urls=HTTPS,
        auto_tls=True,
        peer_auto_tls=True,
    )
    server, dialing = build_peer_tls(config)
    clients = build_client_tls(config)
    assert server is not None
    assert clients is not None
    for side in ("client", "peer"):
        assert (tmp_path / "d" / "fixtures" / side / "key.pem").exists()
    assert (tmp_path / "d").stat().st_mode & 0o777 == 0o700
    assert not dialing.context().check_hostname


def test_given_certificates_take_precedence_over_auto_tls(
    pair: Pair, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    config = Config(
        data_dir=str(tmp_path / "d"), listen_client_urls=HTTPS, auto_tls=True, **cert_settings(pair)
    )
    clients = build_client_tls(config)
    assert clients is not None
    assert clients.settings.cert_file == str(pair.cert)
    assert caplog.messages == ["ignoring client auto TLS since certs given"]
    assert not (tmp_path / "d").exists()


def test_outgoing_peer_connections_can_use_a_separate_certificate(
    pair: Pair, tmp_path: Path
) -> None:
    authority = Authority(tmp_path, "their ca")
    server_pair = authority.issue("member", "member")
    client_pair = authority.issue("dialler", "dialler")
    client_settings = cert_settings(client_pair, "peer_client_")
    config = Config(
        peer_trusted_ca_file=str(authority.path), **cert_settings(pair, "peer_"), **client_settings
    )
    _, dialing = build_peer_tls(config)
    files = str(server_pair.cert), str(server_pair.key), str(authority.path)
    with ServerThread(tls=ServerTls(TlsSettings(*files, allowed_cn="dialler"))) as server:
        url = f"https://127.0.0.1:{server.port}"
        with Connection(url, DEADLINE_S, dialing.context()) as connection:
            assert connection.request("GET", "/version").status == 200
    half = error_of(**cert_settings(pair, "peer_"), peer_client_cert_file="c")
    assert half.startswith("ClientKeyFile and ClientCertFile must both be present or both absent")


def test_the_allowed_client_names_reach_the_tls_settings(pair: Pair) -> None:
    config = Config(listen_client_urls=HTTPS, client_cert_allowed_cn="a,b", **cert_settings(pair))
    clients = build_client_tls(config)
    assert clients is not None
    assert clients.settings.allowed_cn == "a,b"


@pytest.mark.slow
@pytest.mark.parametrize("name", ["cert_allowed_cn", "cert_allowed_hostname", "crl_file"])
@pytest.mark.parametrize("role", ["client", "peer", "proxy"])
def test_a_restriction_that_would_not_be_enforced_is_rejected(
    pair: Pair, tmp_path: Path, role: str, name: str
) -> None:
    side, prefix = ("peer", "peer_") if role == "peer" else ("client", "")
    build = build_proxy_tls if role == "proxy" else build_tls
    files = cert_settings(pair, prefix)
    ca = {f"{prefix}trusted_ca_file": str(pair.cert)}

    def start(urls: tuple[str, ...], **values: Any) -> None:
        values |= {f"{side}_{name}": "x", f"listen_{side}_urls": urls}
        build(Config(data_dir=str(tmp_path), **values))

    start(HTTPS, **files, **ca)
    flag = f"--{side}-{name.replace('_', '-')}"
    with pytest.raises(ConfigError, match=f"{flag} .* set --{prefix.replace('_', '-')}trusted-ca"):
        start(HTTPS, **files)
    with pytest.raises(ConfigError, match="use https://"):
        start(HTTP, **files, **ca)
    with pytest.raises(ConfigError, match="auto-tls"):
        start(HTTPS, **ca, **{f"{prefix}auto_tls": True})

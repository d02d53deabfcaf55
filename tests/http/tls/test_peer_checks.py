"""The allowed names and the revocation list of peers also apply to outgoing connections."""

import pytest

from etcdpy.base.libraries import aiohttp
from etcdpy.cluster.peers.client import PeerClient
from etcdpy.http.tls import building
from etcdpy.http.tls.contexts import ServerTls
from etcdpy.http.tls.settings import TlsSettings
from etcdpy.server.bootstrap.tls_setup import build_peer_tls, build_proxy_tls
from etcdpy.server.settings.config import Config
from tests.harness.certificates import Authority
from tests.harness.process import Kind
from tests.harness.secure import Files, SecureCluster
from tests.http.server import ServerThread
from tests.http.tls.kinds import CA, Case, issue, leaf


def config_of(files, **values):
    return Config(
        peer_cert_file=str(files.server.cert),
        peer_key_file=str(files.server.key),
        peer_trusted_ca_file=str(files.authority.path),
        **values,
    )


def request(tls, pair):
    """Send a request to a server that presents `pair`; return the status or the error text."""

    async def send(url):
        try:
            async with PeerClient(tls) as client, await client.request("GET", url) as response:
                return response.status
        except aiohttp.ClientConnectorError as error:
            return str(error)

    with ServerThread(tls=ServerTls(TlsSettings(str(pair.cert), str(pair.key)))) as server:
        return server.run(send(f"https://127.0.0.1:{server.port}/version"))


def restriction(kind, authority: Authority, rejected):
    """Return the setting that admits `Files.server` but not `rejected`, and the error text."""
    crl = authority.revoke(authority.directory / "crl.pem", rejected.serial)
    return {
        "peer_cert_allowed_cn": ("client,server", 'common name "eve" is not one of the allowed'),
        "peer_cert_allowed_hostname": ("localhost", "not valid for any of the allowed host"),
        "peer_crl_file": (str(crl), "revoked"),
    }[kind]


KINDS = ["peer_cert_allowed_cn", "peer_cert_allowed_hostname", "peer_crl_file"]


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("is_proxy", [False, True])
def test_no_request_is_sent_to_a_peer_that_fails_a_check(tmp_path, kind, is_proxy):
    files = Files.make(tmp_path)
    eve = files.authority.issue("eve", "eve")
    value, text = restriction(kind, files.authority, eve)
    config = config_of(files, **{kind: value})
    tls = build_proxy_tls(config).to_peers if is_proxy else build_peer_tls(config)[1]
    assert request(tls, files.server) == 200
    assert text in str(request(tls, eve))


def test_a_replaced_revocation_list_applies_to_the_next_connection(tmp_path):
    files = Files.make(tmp_path)
    crl = tmp_path / "crl.pem"
    _, tls = build_peer_tls(config_of(files, peer_crl_file=str(crl)))
    assert "no such file" in str(request(tls, files.server))
    files.authority.revoke(crl)
    assert request(tls, files.server) == 200
    files.authority.revoke(crl, files.server.serial)
    assert "revoked" in str(request(tls, files.server))


def test_a_revoked_intermediate_revokes_the_certificates_under_it(tmp_path):
    files = Files.make(tmp_path)
    root = issue("root", None, CA)
    middle = issue("middle", root, CA)
    files.authority.path.write_text(root.pem)
    crl = files.authority.revoke(tmp_path / "crl.pem", middle.serial)
    _, tls = build_peer_tls(config_of(files, peer_crl_file=str(crl)))
    pair = Case("chain", False, [leaf(middle), middle]).write(tmp_path)
    assert f"{middle.serial:x} revoked" in str(request(tls, pair))


def test_no_check_is_dropped_if_the_optional_libraries_are_not_found(tmp_path, monkeypatch):
    monkeypatch.setattr(building, "find_spec", lambda _: None)
    files = Files.make(tmp_path)
    other = Files.make(tmp_path / "other")
    _, tls = build_peer_tls(config_of(files))
    assert request(tls, files.server) == 200
    assert "certificate" in str(request(tls, other.server))
    _, tls = build_peer_tls(config_of(files, peer_cert_allowed_cn="other"))
    assert "not one of the allowed" in str(request(tls, files.server))


def test_a_proxy_verifies_the_client_urls_of_members(tmp_path):
    files = Files.make(tmp_path)
    other = Files.make(tmp_path / "other")
    tls = build_proxy_tls(config_of(files)).to_clients
    assert "unknown authority" in str(request(tls, other.server))


def test_dns_discovery_without_a_ca_file_requires_the_domain(tmp_path, monkeypatch):
    files = Files.make(tmp_path)
    monkeypatch.setenv("SSL_CERT_FILE", str(files.authority.path))
    _, tls = build_peer_tls(Config(discovery_srv="etcd.test"))
    assert request(tls, files.authority.issue("peer", "peer", dns=("etcd.test",))) == 200
    assert "not etcd.test" in str(request(tls, files.server))


@pytest.mark.parametrize("has_client_files", [False, True])
def test_a_proxy_does_not_apply_these_checks_to_client_urls(tmp_path, has_client_files):
    files = Files.make(tmp_path)
    values = {"peer_cert_allowed_cn": "other"}
    if has_client_files:
        crl = files.authority.revoke(tmp_path / "crl", files.server.serial)
        values |= {"client_crl_file": str(crl), "client_cert_allowed_cn": "other"}
        values["listen_client_urls"] = ("https://127.0.0.1:1",)
        values |= {"cert_file": str(files.server.cert), "key_file": str(files.server.key)}
        values["trusted_ca_file"] = str(files.authority.path)
    assert request(build_proxy_tls(config_of(files, **values)).to_clients, files.server) == 200


@pytest.mark.slow
def test_a_member_with_another_name_gets_no_data_until_its_certificate_is_replaced(tmp_path):
    files = Files.make(tmp_path / "files")
    eve = files.authority.issue("eve", "eve")
    # Separate certificates for listening and for dialling work if both names are allowed.
    flags = [*files.flags(), *files.flags("peer-"), *files.client.flags("peer-client-")]
    flags.append("--peer-cert-allowed-cn=server,client")
    with SecureCluster(Kind.ETCDPY, tmp_path, 3, *flags, tls=files.context()) as cluster:
        *allowed, outsider = cluster.start().members
        outsider.kill()
        outsider.options = [*outsider.options, *eve.flags("peer-"), *eve.flags("peer-client-")]
        outsider.launch()
        for member in allowed:
            member.wait_for_log("is not one of the allowed")
        assert allowed[0].request("PUT", "/v2/keys/a", {"value": "secret"}).status == 201
        stored = [path.read_bytes() for path in (tmp_path / "m2").rglob("*") if path.is_file()]
        assert not any(b"secret" in content for content in stored)
        for old, new in ((eve.cert, files.server.cert), (eve.key, files.server.key)):
            old.write_bytes(new.read_bytes())
        outsider.wait_ready()
        cluster.wait_agreed("/a", "secret")

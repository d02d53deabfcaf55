"""The certificates that Go accepts are accepted, and those that it rejects are rejected.

Source: etcd 3.5.30 and its etcdctl, which the live tests ask about every kind.
"""

import asyncio
import contextlib
import os
import socket
import ssl
import subprocess
import threading
import time
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
import uvloop

from etcdpy.cli.etcdctl.client.tls import make_tls_context
from etcdpy.http.grpc.endpoints import tls_or_default
from etcdpy.http.tls import chains
from etcdpy.http.tls.chains import TrustStore
from etcdpy.http.tls.contexts import ClientTls, ServerTls
from etcdpy.http.tls.settings import TlsSettings
from etcdpy.http.tls.x509 import KeyUsage, parse_certificate
from tests.harness import commands
from tests.harness.certificates import CLIENT_AUTH, SERVER_AUTH, Authority, Pair
from tests.harness.deadlines import DEADLINE_S
from tests.harness.originals import find_original
from tests.harness.process import ROOT, Kind, tied_to_parent, wait_until
from tests.harness.secure import SecureCluster, SecureMember
from tests.harness.secure_grpc_proxy import SecureProxy
from tests.http.server import ServerThread
from tests.http.tls import kinds
from tests.http.tls.kinds import CA, Case, issue, leaf
from tests.http.tls.probe import is_served

VERSIONS = [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3]
RECIPE = "the recipe of Kubernetes"


@dataclass(frozen=True)
class Written:
    """The files of all kinds for one usage."""

    cases: dict[str, Case]
    pairs: dict[str, Pair]
    trusted: Path

    @staticmethod
    def make(directory, usage):
        cases = kinds.cases(usage)
        pairs = {name: case.write(directory) for name, case in cases.items()}
        trusted = kinds.write_trusted(directory / "trusted.pem", cases)
        for (
            path
        ) in directory.iterdir():  # recently modified files are read again for each handshake
            os.utime(path, (1, 1))
        return Written(cases, pairs, trusted)

    def differences(self, is_accepted):
        """Return the names of the kinds for which `is_accepted` disagrees with Go."""
        return [name for name, case in self.cases.items() if is_accepted(name) != case.is_accepted]

    def flags(self):
        return [
            flag
            for prefix in ("", "peer-")
            for flag in (
                *self.pairs[RECIPE].flags(prefix),
                f"--{prefix}trusted-ca-file={self.trusted}",
                f"--{prefix}client-cert-auth",
            )
        ]


@pytest.fixture(scope="module")
def clients(tmp_path_factory):
    return Written.make(tmp_path_factory.mktemp("clients"), CLIENT_AUTH)


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    return Written.make(tmp_path_factory.mktemp("servers"), SERVER_AUTH)


def presenting(pair, protocol=ssl.PROTOCOL_TLS_CLIENT, version=ssl.TLSVersion.TLSv1_3):
    """Return a context that presents any certificate and verifies none."""
    context = ssl.SSLContext(protocol)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.maximum_version = version
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.load_cert_chain(pair.cert, pair.key)
    return context


@pytest.fixture(scope="module", params=list(Kind))
def member(request, clients, tmp_path_factory):
    directory = tmp_path_factory.mktemp("member")
    tls = presenting(clients.pairs[RECIPE])
    flags = clients.flags()
    with SecureMember(request.param, directory, *flags, tls=tls, has_peer_tls=True) as made:
        yield made.start()


@pytest.mark.slow
@pytest.mark.parametrize(("port", "version"), [("client", VERSIONS[1]), ("peer", VERSIONS[0])])
def test_a_member_accepts_the_clients_that_go_accepts(member, clients, port, version):
    url = getattr(member, f"{port}_url")

    def is_accepted(name):
        return is_served(url, presenting(clients.pairs[name], version=version))

    assert clients.differences(is_accepted) == []
    assert "Traceback" not in member.log_text()


@pytest.mark.slow
@pytest.mark.parametrize("implementation", ["pyOpenSSL"], indirect=True)
def test_a_listener_with_pyopenssl_accepts_the_same_clients(clients, implementation):
    own = clients.pairs[RECIPE]
    tls = ServerTls(TlsSettings(*map(str, (own.cert, own.key, clients.trusted))))
    with ServerThread(tls=tls) as server:
        url = f"https://127.0.0.1:{server.port}"
        assert not clients.differences(lambda name: is_served(url, presenting(clients.pairs[name])))


def test_our_own_rules_agree_without_the_checks_of_openssl(clients):
    roots = {each.der for case in clients.cases.values() for each in case.trusted}
    store = TrustStore(map(parse_certificate, roots), KeyUsage.CLIENT)

    def is_accepted(name):
        try:
            store.verify(tuple(each.der for each in clients.cases[name].presented), time.time())
        except ssl.SSLCertVerificationError:
            return False
        return True

    assert clients.differences(is_accepted) == []


class Greeter:
    """A TLS server that sends one byte to each client; `handshakes` has the result of each."""

    def __init__(self, pair):
        self._context = presenting(pair, ssl.PROTOCOL_TLS_SERVER)
        self._context.set_alpn_protocols(["h2"])
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = self._listener.getsockname()
        self.handshakes = []
        self.has_handshake = threading.Event()
        self._thread = threading.Thread(target=self._serve)

    def _serve(self):
        with contextlib.suppress(OSError):
            while True:
                with self._listener.accept()[0] as sock:
                    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    self.handshakes.append(self._greet(sock))
                self.has_handshake.set()

    def _greet(self, sock):
        try:
            secured = self._context.wrap_socket(sock, server_side=True)
        except OSError:
            return False
        with secured, contextlib.suppress(OSError):
            secured.sendall(b"!")
        return True

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._listener.shutdown(socket.SHUT_RDWR)
        self._thread.join()
        self._listener.close()


def dial_blocking(context, address, host="127.0.0.1"):
    with (
        socket.create_connection(address, DEADLINE_S) as sock,
        context.wrap_socket(sock, server_hostname=host) as secured,
    ):
        assert secured.recv(1) == b"!"


def dial_in_a_loop(context, address, host="127.0.0.1"):
    async def dial():
        reader, writer = await asyncio.open_connection(*address, ssl=context, server_hostname=host)
        assert await reader.read(1) == b"!"
        writer.transport.abort()

    uvloop.run(dial())


@pytest.fixture(params=["member", "etcdctl"])
def dial(request, servers, implementation):
    """A function that connects as members and proxies do, or as etcdctl does."""
    if request.param == "etcdctl":
        context = make_tls_context("", "", str(servers.trusted), skips_verification=False)
        return lambda *where: dial_blocking(context, *where)
    context = ClientTls(TlsSettings(trusted_ca_file=str(servers.trusted))).context()
    return lambda *where: dial_in_a_loop(context, *where)


@pytest.mark.slow
def test_our_clients_accept_the_servers_that_go_accepts(servers, dial, request):
    def is_accepted(name):
        with Greeter(servers.pairs[name]) as server:
            try:
                dial(server.address)
            except ssl.SSLError:
                return False
        return True

    # etcdctl also accepts what only OpenSSL accepts, which depends on the build of OpenSSL.
    tolerated = {"an Ed448 key"} if request.node.callspec.params["dial"] == "etcdctl" else set()
    assert set(servers.differences(is_accepted)) <= tolerated


@pytest.mark.slow
@pytest.mark.parametrize("connect", [dial_blocking, dial_in_a_loop])
def test_the_same_servers_are_accepted_without_a_ca_file(servers, connect, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(servers.trusted))
    context = tls_or_default(None)

    def is_accepted(name):
        with Greeter(servers.pairs[name]) as server:
            try:
                connect(context, server.address)
            except ssl.SSLError:
                return False
        return True

    tolerated = {"an Ed448 key"} if connect is dial_blocking else set()
    assert set(servers.differences(is_accepted)) <= tolerated


@pytest.mark.slow
@pytest.mark.parametrize("name", ["ordinary", "extended usage any", "CA signed again"])
@pytest.mark.parametrize(("host", "code"), [("127.0.0.2", 64), ("leaf", 62)])
def test_a_server_must_have_the_name_that_was_dialled(servers, dial, name, host, code):
    with (
        Greeter(servers.pairs[name]) as server,
        pytest.raises(ssl.SSLCertVerificationError) as caught,
    ):
        dial(server.address, host)
    assert caught.value.verify_code == code


@pytest.mark.slow
@pytest.mark.live
@pytest.mark.needs("etcdctl")
@pytest.mark.parametrize("step", [8, pytest.param(1, marks=pytest.mark.soak)])
@pytest.mark.etcd_since("3.5")
def test_the_etcdctl_of_etcd_accepts_these_servers(servers, step):
    servers = replace(servers, cases=dict(list(servers.cases.items())[::step]))

    def is_accepted(name):
        with Greeter(servers.pairs[name]) as server:
            words = [find_original("etcdctl"), f"--cacert={servers.trusted}", "get", "a"]
            words.append(f"--endpoints=https://127.0.0.1:{server.address[1]}")
            with subprocess.Popen(tied_to_parent(words), stderr=subprocess.DEVNULL) as process:
                assert server.has_handshake.wait(DEADLINE_S)
                process.kill()
        return server.handshakes[0]

    assert servers.differences(is_accepted) == []


@pytest.mark.slow
def test_a_cluster_forms_with_the_recipe_of_kubernetes(clients, tmp_path):
    tls = presenting(clients.pairs[RECIPE])
    with SecureCluster(Kind.ETCDPY, tmp_path, 2, *clients.flags(), tls=tls) as cluster:
        cluster.start().members[0].request("PUT", "/v2/keys/a", {"value": "b"})
        cluster.wait_agreed("/a", "b")


@pytest.mark.slow
@pytest.mark.parametrize("member", [Kind.ETCDPY], indirect=True)
def test_etcdctl_and_the_grpc_proxy_accept_what_only_go_accepts(member, clients, tmp_path):
    root = issue("proxy", None, CA)
    nameless, own = (
        Case(name, True, [leaf(signer, kinds.ANY, name="")]).write(tmp_path)
        for name, signer in (("nameless", clients.cases[RECIPE].trusted[0]), ("own", root))
    )
    (tmp_path / "ca.pem").write_text(root.pem)
    recipe = clients.pairs[RECIPE]
    dialing = f"--cacert={clients.trusted}", f"--cert={nameless.cert}", f"--key={nameless.key}"
    listening = *own.flags(), f"--trusted-ca-file={clients.trusted}"
    with SecureProxy(Kind.ETCDPY, tmp_path, [member], *dialing, *listening) as proxy:
        proxy.tls = presenting(recipe)
        words = [f"--cacert={tmp_path}/ca.pem", f"--cert={recipe.cert}", f"--key={recipe.key}"]
        words += [f"--endpoints={proxy.start().client_url}", f"--command-timeout={DEADLINE_S}s"]
        words = [*commands.ETCDCTL, *words, "put", "a", "1"]
        assert subprocess.check_output(tied_to_parent(words), cwd=ROOT) == b"OK\n"


def test_the_log_has_the_remedy_for_a_weak_key(clients, tmp_path, caplog, implementation):
    caplog.set_level("INFO", "etcdpy.embed")
    root = issue("root", None, CA)
    case = Case("weak", False, [leaf(root, key=kinds.rsa_key(1024))], [root])
    server = clients.pairs["ordinary"]
    paths = server.cert, server.key, kinds.write_trusted(tmp_path / "ca.pem", {"": case})
    with ServerThread(tls=ServerTls(TlsSettings(*map(str, paths)))) as running:
        assert not is_served(f"https://127.0.0.1:{running.port}", presenting(case.write(tmp_path)))
        wait_until(lambda: bool(caplog.text), DEADLINE_S, "a line in the log")
    assert "2048 bits or more" in caplog.text


def test_the_common_name_does_not_count_as_a_host_name(tmp_path):
    authority = Authority(tmp_path)
    context = make_tls_context("", "", str(authority.path), skips_verification=False)
    with Greeter(authority.issue("named", "localhost")) as server:
        dial_blocking(context, server.address)
        with pytest.raises(ssl.SSLCertVerificationError):
            dial_blocking(context, server.address, "localhost")


def test_a_server_cannot_change_its_certificate_after_etcdctl_has_fetched_the_chain(servers):
    class Changing(Greeter):
        def _greet(self, sock):
            if any(self.handshakes):
                self._context = presenting(servers.pairs["self-signed"], ssl.PROTOCOL_TLS_SERVER)
            return super()._greet(sock)

    context = make_tls_context("", "", str(servers.trusted), skips_verification=False)
    with (
        Changing(servers.pairs["extended usage any"]) as server,
        pytest.raises(ssl.SSLCertVerificationError),
    ):
        dial_blocking(context, server.address)
    assert server.handshakes[:2] == [False, True]


def test_etcdctl_rejects_what_the_defaults_of_openssl_accept(servers, tmp_path):
    """Each case has its own CA file, because one unusual CA makes OpenSSL strict for all."""
    (root,) = servers.cases["CA with no basic constraints"].trusted
    policies = servers.cases["required policy"].trusted
    for case in (
        Case("no basic constraints", False, [leaf(root)], [root]),
        replace(servers.cases["required policy differs"], trusted=policies),
    ):
        trusted = kinds.write_trusted(tmp_path / "ca.pem", {case.name: case})
        context = make_tls_context("", "", str(trusted), skips_verification=False)
        with Greeter(case.write(tmp_path)) as server, pytest.raises(ssl.SSLCertVerificationError):
            dial_blocking(context, server.address)


def test_many_intermediates_cost_a_limited_number_of_signature_checks(monkeypatch):
    first = issue("loop", None, CA)
    # All have one name and one key, so each is an issuer of each other one.
    names = [[kinds.x509.DNSName(f"n{number}")] for number in range(12)]
    others = [leaf(first, CA, name="loop", names=each, key=first.key) for each in names]
    checks = []
    monkeypatch.setattr(chains, "is_signed_by", lambda *pair: not checks.append(pair))
    with pytest.raises(ssl.SSLCertVerificationError, match="unknown authority"):
        TrustStore([], KeyUsage.CLIENT).verify(
            tuple(each.der for each in (leaf(first), *others)), time.time()
        )
    assert 12 < len(checks) <= chains.SIGNATURE_CHECKS_MAX


def test_only_the_newest_chains_are_cached(monkeypatch):
    monkeypatch.setattr(chains, "CACHED_CHAINS_MAX", 2)
    root = issue("root", None, CA)
    store = TrustStore([parse_certificate(root.der)], KeyUsage.CLIENT)
    presented = [(leaf(root).der,) for _ in range(3)]
    first = [store.verify(each, time.time()) for each in presented]
    assert store.verify(presented[2], time.time()) is first[2]
    assert store.verify(presented[0], time.time()) is not first[0]


def test_no_damaged_certificate_is_accepted_or_raises_another_error(clients):
    case = clients.cases["constrained name a.test"]
    store = TrustStore([parse_certificate(case.trusted[0].der)], KeyUsage.CLIENT)
    der = case.presented[0].der
    for at in range(len(der)):
        for damaged in (der[:at], der[:at] + bytes([der[at] ^ 0x81]) + der[at + 1 :]):
            with pytest.raises(ssl.SSLCertVerificationError):
                store.verify((damaged,), time.time())

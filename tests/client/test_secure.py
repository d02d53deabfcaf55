"""TLS, client certificates, passwords and tokens."""

import shutil
import time
from contextlib import chdir

import pytest

import etcdpy
from tests.client.secure_members import enable_auth, files, mutual, secure
from tests.harness.certificates import Authority
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.harness.secure import SecureMember

__all__ = ["files", "mutual", "secure"]


@pytest.mark.slow
def test_a_client_with_a_certificate_and_a_password_is_served(secure, connect, files, mutual):
    address = secure.client_url.removeprefix("https://")
    for endpoint, tls in ((secure.client_url, mutual), (address, {"ssl_context": files.context()})):
        client = connect(endpoint, user="root", password="secret", **tls)
        with client.watch("a") as watch:
            assert client.put("a", "1").revision == next(watch).revision


def test_tls_mistakes_say_what_to_check(secure, connect, mutual, tmp_path):
    url = secure.client_url
    other = Authority(tmp_path, "other").path
    for client, advice in (
        (connect(url, **mutual | {"ca_file": other}), "Check ca_file="),
        (connect(url, ca_file=mutual["ca_file"]), "client certificate|cert_file="),
        (connect(url.replace("https", "http")), "use an https://"),
    ):
        with pytest.raises(etcdpy.UnavailableError, match=advice) as raised:
            client.put("a", "1", timeout=float("inf"))
        assert not raised.value.may_have_applied


def mount(directory, version, files, pair):
    """Publish certificates as Kubernetes does: `..data` is a symlink that is replaced."""
    (directory / version).mkdir()
    sources = {"ca_file": files.authority.path, "cert_file": pair.cert, "key_file": pair.key}
    for name, source in sources.items():
        shutil.copy2(source, directory / version / name)
        if not (directory / name).is_symlink():
            (directory / name).symlink_to(f"..data/{name}")
    (directory / "..next").symlink_to(version)
    (directory / "..next").replace(directory / "..data")


@pytest.mark.slow
@pytest.mark.parametrize("renewal", ["in place", "symlink"])
def test_a_renewed_certificate_is_used(secure, connect, files, tmp_path, renewal):
    mount(tmp_path, "old", files, files.authority.issue("expired", "client", days=-1))
    with chdir(tmp_path):  # the paths must survive a change of directory
        paths = {name: name for name in ("ca_file", "cert_file", "key_file")}
        client = connect(secure.client_url, user="root", password="secret", **paths)
    with pytest.raises(etcdpy.UnavailableError):
        client.get("renewed")
    if renewal == "symlink":
        mount(tmp_path, "new", files, files.client)
        shutil.rmtree(tmp_path / "old")
    else:
        shutil.copy(files.client.cert, tmp_path / "cert_file")
        shutil.copy(files.client.key, tmp_path / "key_file")
    assert client.get("renewed") is None


def test_a_half_written_renewal_leaves_the_old_certificate_in_use(
    secure, connect, files, tmp_path, caplog
):
    renewed = files.authority.issue("renewed", "client").cert.read_bytes()
    for number, content in enumerate((b"", renewed[:200], renewed)):  # the last lacks its key
        mount(tmp_path, str(number), files, files.client)
        paths = {name: tmp_path / name for name in ("ca_file", "cert_file", "key_file")}
        client = connect(secure.client_url, user="root", password="secret", **paths)
        paths["cert_file"].write_bytes(content)
        caplog.clear()
        assert client.get("renewed") is None
        assert caplog.text.count("the former certificates stay in use") == 1


def test_a_wrong_password_raises_without_repeating_it(secure, connect, mutual):
    client = connect(secure.client_url, user="root", password="wrong-secret", **mutual)
    for method in (client.get, client.watch):
        with pytest.raises(etcdpy.AuthenticationError, match="user= and password=") as raised:
            method("a")
        assert "secret" not in repr(raised.value)


def test_a_missing_permission_raises(secure, connect, mutual):
    client = connect(secure.client_url, user="guest", password="secret", **mutual)
    for method in (client.get, client.delete, client.watch):
        with pytest.raises(etcdpy.PermissionDeniedError) as raised:
            method("a")
        assert not raised.value.may_have_applied


@pytest.mark.soak
def test_tls_without_a_client_certificate(kind, connect, files, tmp_path):
    with SecureMember(kind, tmp_path, *files.server.flags(), tls=files.context()) as member:
        assert connect(member.start().client_url, ca_file=files.authority.path).get("a") is None


@pytest.mark.soak
def test_the_client_logs_in_again_when_its_token_has_expired(launch, connect):
    member = launch("--bcrypt-cost=4", "--auth-token-ttl=1").start()
    enable_auth(member.client_url)
    with pytest.raises(etcdpy.AuthenticationError):
        connect(member.client_url).get("a")
    client = connect(member.client_url, user="root", password="secret")

    def wait_for_expiry():
        """Using a token renews it, so wait for one that was issued later and is used rarely."""
        with etcdpy.Client(member.client_url, user="root", password="secret") as probe:
            probe.get("a")
            credentials = probe._settings.credentials
            token = credentials.metadata

            def is_replaced():
                time.sleep(1.5)
                probe.get("a")
                return credentials.metadata != token

            wait_until(is_replaced, DEADLINE_S * 2, "the expiry of a token")

    client.put("a", "1")
    wait_for_expiry()
    client.put("a", "2")
    wait_for_expiry()
    with client.watch("a") as watch:
        member.kill()  # a restart also invalidates all tokens
        member.start()
        client.put("a", "3")
        assert watch.poll(DEADLINE_S).kv.version == 3

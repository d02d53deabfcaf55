"""v2's etcdctl falls back to v3's variables, without breaking a command that needs none."""

import pytest

from etcdpy.cli.etcdctl.output import prompts
from etcdpy.cli.etcdctl.v2 import client, invocation
from etcdpy.cli.etcdctl.v2.etcdctl import main
from tests.cli.etcdctl.in_process import run
from tests.harness.auth_requests import FAST_HASHES
from tests.harness.process import Kind, Member
from tests.harness.secure import Files, SecureMember


def v2(line, stdin=b"", **variables):
    environment = {f"ETCDCTL_{name}": str(value) for name, value in variables.items()}
    code, out, err = run([*line.split()], environment, stdin, "/", main)
    return code, out.decode(), err.decode()


def protect(**variables):
    """Leave `guest` only /public, and `ann` nothing."""
    for line in ("user add root:pw", "user add ann:a", "auth enable"):
        assert v2(line, **variables)[0] == 0
    for change in ("revoke guest --path /*", "grant guest --path /public/*"):
        assert v2(f"-u root:pw role {change} --rw", **variables)[0] == 0


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    return Files.make(tmp_path_factory.mktemp("files"))


@pytest.fixture(scope="module")
def plain(tmp_path_factory):
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("plain"), *FAST_HASHES) as member:
        protect(ENDPOINTS=member.start().client_url)
        yield member


@pytest.fixture(scope="module")
def secure(files, tmp_path_factory):
    directory = tmp_path_factory.mktemp("secure")
    flags = (*files.server.flags(""), *FAST_HASHES)
    with SecureMember(Kind.ETCDPY, directory, *flags, tls=files.context()) as member:
        protect(ENDPOINTS=member.start().client_url, CA_FILE=files.authority.path)
        yield member


def test_the_default_endpoint_is_reached_by_https(secure, files, monkeypatch):
    monkeypatch.setattr(invocation, "_DEFAULT", f"127.0.0.1:{secure.client_port}")
    assert v2("set /a 1", CACERT=files.authority.path, USER="root:pw") == (0, "1\n", "")


def test_a_wrong_ca_is_named(secure, tmp_path):
    other = Files.make(tmp_path).authority.path
    code, _, err = v2("ls", ENDPOINTS=f"127.0.0.1:{secure.client_port}", CACERT=other)
    assert (code, "x509" in err) == (4, True)


def test_a_port_with_both_schemes_is_used_by_http_if_tls_fails(files, tmp_path):
    with Member(Kind.ETCDPY, tmp_path / "member") as member:
        address = f"127.0.0.1:{member.client_port}"
        both = f"--listen-client-urls=http://{address},https://{address}"
        member.options = (*files.server.flags(""), both)
        member.start()
        other = Files.make(tmp_path).authority.path
        assert v2("set /a 1", ENDPOINTS=address, CACERT=other) == (0, "1\n", "")


def test_the_systems_cas_are_still_trusted(secure, files, tmp_path):
    environment = {
        "SSL_CERT_FILE": str(files.authority.path),
        "ETCDCTL_CACERT": str(Files.make(tmp_path).authority.path),
        "ETCDCTL_ENDPOINTS": secure.client_url,
    }
    assert run(["set", "/public/a", "1"], environment, b"", "/", main)[0] == 0


@pytest.mark.slow
def test_a_root_certificate_sets_the_password_from_stdin(files, tmp_path):
    pair = files.authority.issue("root", "root")
    flags = (*files.flags(), *FAST_HASHES)
    with SecureMember(Kind.ETCDPY, tmp_path, *flags, tls=files.context()) as member:
        login = {"CACERT": files.authority.path, "CERT": pair.cert, "KEY": pair.key}
        login["ENDPOINTS"] = member.start().client_url
        protect(**login)
        assert v2("--no-sync user passwd root", b"new\n", **login)[0] == 0
        assert v2("-u root:new ls", **login)[0] == 0


def test_the_password_may_be_separate_or_typed(plain, monkeypatch):
    monkeypatch.setattr(prompts, "was_typed", lambda: True)
    url = plain.client_url
    assert v2("set /a 1", ENDPOINTS=url, USER="root", PASSWORD="pw") == (0, "1\n", "")
    assert v2("get /a", b"pw\n", ENDPOINTS=url, USER="root")[:2] == (0, "Password: \n1\n")


@pytest.mark.parametrize("user", ["only-v3:secret", "root:other", "ann:a", "root"])
def test_the_guest_keeps_its_access(plain, user):
    assert v2("set /public/a", b"1", ENDPOINTS=plain.client_url, USER=user) == (0, "1\n", "")


@pytest.mark.parametrize("flag", ["--username=ann:a", "--username="])
def test_v2s_own_user_is_never_replaced(plain, flag):
    assert v2(f"{flag} set /a 1", ENDPOINTS=plain.client_url, USER="root:pw")[0] == 4


@pytest.mark.slow
def test_plain_http_still_works_but_gets_no_password_that_is_meant_for_tls(plain, files):
    login = {"ENDPOINTS": f"127.0.0.1:{plain.client_port}", "USER": "root:pw"}
    for ca in (files.authority.path, files.authority.path.with_name("missing")):
        assert v2("--no-sync mk --in-order /public/q 1", CACERT=ca, **login)[:2] == (0, "1\n")
        assert v2("set /a 1", CACERT=ca, **login)[0] == 4


def test_the_input_of_a_script_is_not_taken_for_the_password(plain):
    code, out, err = v2("get /a", b"pw\n", ENDPOINTS=plain.client_url, USER="root")
    assert (code, out, "Insufficient credentials" in err) == (4, "", True)


def test_a_password_for_https_is_not_sent_to_an_advertised_http_url(
    plain, files, tmp_path, monkeypatch
):
    monkeypatch.setattr(client, "is_local", lambda _: False)  # as if `plain` were another machine
    flags = (*files.server.flags(""), f"--advertise-client-urls={plain.client_url}")
    with SecureMember(Kind.ETCDPY, tmp_path, *flags, tls=files.context()) as member:
        login = {"ENDPOINTS": member.start().client_url, "CACERT": files.authority.path}
        assert v2("set /public/a 1", USER="root:pw", **login)[0] == 0
        assert v2("set /a 1", USER="root:pw", **login)[0] == 4


def test_a_password_for_tls_is_not_sent_to_another_plain_endpoint(plain, secure, files):
    url = plain.client_url
    ca = files.authority.path
    for line, variables in (
        (f"--endpoints {url}", {"ENDPOINTS": secure.client_url}),
        (f"--endpoints {url}", {"CACERT": ca}),
        (f"--endpoints {url},{secure.client_url} --no-sync", {"CACERT": ca}),
        ("", {"ENDPOINTS": url, "CACERT": ca}),
    ):
        code, _, err = v2(f"{line} set /a 1", USER="root:pw", **variables)
        assert (code, "Insufficient credentials" in err) == (4, True), variables
        assert v2(f"{line} -u root:pw set /a 1", USER="root:pw", **variables)[0] == 0
    assert v2(f"--endpoints {url} set /a 1", USER="root:pw")[0] == 0


def test_debug_shows_no_password(plain):
    login = {"ENDPOINTS": plain.client_url, "USER": "root:pw"}
    for line in ('user add bob:a"hunter\\', "user passwd bob"):
        code, _, err = v2(f"--debug {line}", b"hunter\n", **login)
        assert (code, "****" in err, "hunter" in err, "root:pw" in err) == (0, True, False, False)

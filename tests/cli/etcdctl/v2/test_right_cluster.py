"""A v2 command acts on the cluster that the user has named, and never on another one."""

import pytest

from etcdpy.base import srv
from etcdpy.cli.etcdctl.v2 import invocation
from etcdpy.cli.etcdctl.v2.etcdctl import main
from etcdpy.client.core.loopback import is_local
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS
from tests.cli.etcdctl.in_process import run
from tests.harness.process import Kind, Member

pytestmark = [pytest.mark.slow, *LEAVES_SOCKETS]


@pytest.fixture(scope="module")
def near(tmp_path_factory):
    """The member on this machine."""
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("near")) as member:
        yield member.start()


@pytest.fixture(scope="module")
def far(near, tmp_path_factory):
    """A member as it looks through a tunnel: the URLs that it advertises lead to `near`."""
    urls = ",".join(f"http://{host}:{near.client_port}" for host in ("localhost", "127.0.0.1"))
    directory = tmp_path_factory.mktemp("far")
    with Member(Kind.ETCDPY, directory, f"--advertise-client-urls={urls}") as member:
        yield member.start()


@pytest.fixture(autouse=True)
def app(near, far, monkeypatch):
    monkeypatch.setattr(invocation, "_DEFAULT", near.client_url)
    for member in (near, far):
        member.request("PUT", "/v2/keys/app/name", {"value": "shop"})


def has_app(member):
    return member.request("GET", "/v2/keys/app").status == 200


def remove_app(*flags, **variables):
    environment = {f"ETCDCTL_{name}": value for name, value in variables.items()}
    code, _, err = run([*flags, "rm", "-r", "/app"], environment, b"", "/", main)
    return code, err.decode()


def test_an_advertised_loopback_url_is_not_followed(near, far):
    assert remove_app("--endpoints", far.client_url) == (0, "")
    assert (has_app(near), has_app(far)) == (True, False)


@pytest.mark.parametrize("flag", ["--endpoints", "--endpoint", "--peers"])
@pytest.mark.parametrize("variable", ["ENDPOINTS", "ENDPOINT", "PEERS"])
def test_each_flag_overrides_each_variable(near, far, flag, variable):
    assert remove_app(flag, far.client_url, **{variable: near.client_url}) == (0, "")
    assert (has_app(near), has_app(far)) == (True, False)


def test_typed_endpoints_override_the_variable_for_discovery(near, far, monkeypatch):
    async def lookup_srv(service, _domain):
        if service != "etcd-client":
            raise srv.NameLookupError("no such host")
        return [srv.Record("localhost.", near.client_port)]

    monkeypatch.setattr(srv, "lookup_srv", lookup_srv)
    discovery = {"DISCOVERY_SRV": "ex.test", "INSECURE_DISCOVERY": "true"}
    variables = {f"ETCDCTL_{name}": value for name, value in discovery.items()}
    words = ["--endpoints", far.client_url, "endpoint", "status"]  # v3 chooses the endpoints
    _, status, _ = run(words, variables, b"", "/", main)
    assert remove_app("--endpoints", far.client_url, **discovery) == (0, "")
    assert (far.client_url in status.decode(), has_app(near), has_app(far)) == (True, True, False)
    assert remove_app(**discovery) == (0, "")
    assert not has_app(near)


def test_a_context_does_not_leave_the_command_at_the_default_endpoint(near, far):
    code, err = remove_app(CONTEXT="prod")
    assert (code, "ETCDCTL_CONTEXT" in err, "--endpoints" in err) == (128, True, True)
    assert remove_app(CONTEXT="prod", ENDPOINTS=far.client_url) == (0, "")
    assert (has_app(near), has_app(far)) == (True, False)


def test_each_name_of_this_machine_is_recognized():
    local = ["localhost", "LOCALHOST.", "etcd.localhost", "localhost.localdomain", ""]
    local += ["127.0.1.1", "0.0.0.0", "[::1]", "[::]", "[::ffff:127.0.0.1]"]
    remote = ["192.0.2.1", "[2001:db8::1]", "localhost.example", "127.example", "etcd"]
    assert [host for host in local + remote if is_local(f"https://{host}:2379/")] == local

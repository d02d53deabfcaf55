"""A client that comes through a tunnel does not follow the member list to a local cluster."""

from contextlib import ExitStack

import pytest

import etcdpy
from etcdpy.cli.etcdctl import etcdctl
from etcdpy.cli.etcdctl.v2 import etcdctl as v2_etcdctl
from etcdpy.client.core.loopback import is_reached_locally
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS
from tests.cli.etcdctl.in_process import run
from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member
from tests.harness.proxy import GrpcProxy

pytestmark = [pytest.mark.slow, *LEAVES_SOCKETS]

COMMANDS = (
    "defrag --cluster",
    "endpoint health --cluster",
    "endpoint status --cluster",
    "endpoint hashkv --cluster",
    "cluster-health",
)


@pytest.fixture(scope="module")
def side_url():
    """A URL of `near` that it does not advertise, like that of a proxy on its machine."""
    return f"http://127.0.0.1:{free_port()}"


@pytest.fixture(scope="module")
def near(side_url, tmp_path_factory):
    """The member on this machine."""
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("near")) as member:
        member.options = (f"--listen-client-urls={member.client_url},{side_url}",)
        yield member.start()


@pytest.fixture(scope="module")
def far(near, tmp_path_factory):
    """A member as it looks through a tunnel: the URL that it advertises leads to `near`."""
    flag = f"--advertise-client-urls={near.client_url}"
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("far"), flag) as member:
        yield member.start()


def attempt(endpoint, command):
    program = v2_etcdctl if command == "cluster-health" else etcdctl
    code, out, err = run(command.split(), {"ETCDCTL_ENDPOINTS": endpoint}, b"", "/", program.main)
    return code, (out + err).decode()


def add_learner(stack, member):
    """Make the cluster one of two members, until the stack is closed."""
    client = stack.enter_context(etcdpy.Client(member.client_url, timeout=DEADLINE_S))
    learner = client.members.add(f"http://127.0.0.1:{free_port()}", learner=True)
    stack.callback(client.members.remove, learner)


@pytest.mark.parametrize("command", COMMANDS)
def test_the_endpoint_stands_for_an_only_member(near, far, command):
    code, shown = attempt(far.client_url, command)
    assert (code, far.client_url in shown, near.client_url in shown) == (0, True, False), shown


def test_a_member_of_another_cluster_is_not_taken_for_one_of_several(far):
    with ExitStack() as stack:
        add_learner(stack, far)
        for command in COMMANDS:
            code, shown = attempt(far.client_url, command)
            assert (code != 0, "another cluster" in shown) == (True, True), shown


def test_a_proxy_on_the_members_machine_still_leads_to_them(near, side_url):
    with ExitStack() as stack:
        add_learner(stack, near)
        for command in COMMANDS:
            _, shown = attempt(side_url, command)
            assert (near.client_url in shown, "another cluster" in shown) == (True, False), shown


def test_only_another_spelling_of_an_advertised_url_shows_that_the_member_is_local():
    same = ["127.0.0.1:2379", "https://[::1]:2379", ":2379"]
    others = ["127.0.0.2:2379", "localhost:12379", "etcd:2379", "unix://localhost:2379"]
    advertised = ["http://localhost:2379", "http://etcd:2379"]
    assert [url for url in same + others if is_reached_locally(advertised, [url])] == same


def test_the_python_client_keeps_its_endpoint(far):
    with etcdpy.Client(far.client_url, timeout=DEADLINE_S) as client:
        assert client.sync_endpoints() == (far.client_url,)


def test_the_grpc_proxy_keeps_its_endpoint(near, far, tmp_path):
    flag = "--endpoints-auto-sync-interval=200ms"
    with GrpcProxy(Kind.ETCDPY, tmp_path, [far], flag) as proxy:
        proxy.launch()
        proxy.wait_for_log("keeping the current endpoints", deadline_s=DEADLINE_S)
        assert attempt(proxy.client_url, "put through tunnel")[0] == 0
    assert attempt(far.client_url, "get through") == (0, "through\ntunnel\n")
    assert attempt(near.client_url, "get through") == (0, "")

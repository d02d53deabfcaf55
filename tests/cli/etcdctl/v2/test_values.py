"""A value that is too large for a form is written through `/v2/raw`, with the same errors."""

from urllib.request import urlopen

import pytest

from etcdpy.base.http_defaults import BODY_BYTES_MAX
from etcdpy.cli.etcdctl.errors import CtlError
from etcdpy.cli.etcdctl.v2.client import Client, RequestError
from etcdpy.cli.etcdctl.v2.values import Write
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS

pytest_plugins = ("tests.harness.plugin",)
pytestmark = [pytest.mark.slow, *LEAVES_SOCKETS]

LARGE = b"\xff" * (BODY_BYTES_MAX // 3 + 1)
IF_NEW = {"prevExist": "false"}


@pytest.fixture
def client(member):
    return Client([member.client_url], None, "", 60.0, is_verbose=False)


def create(client, key, value):
    write = Write(key, value, 0, IF_NEW)
    request = write.to_request()
    write.check(request, client.send(request))


@pytest.mark.heavy
def test_a_conflict_is_reported_and_keeps_the_value(member, client):
    create(client, "/large", LARGE)
    with pytest.raises(RequestError, match=r"^105: Key already exists"):
        create(client, "/large", LARGE + b"other")
    with urlopen(f"{member.client_url}/v2/raw/large") as response:
        assert response.read() == LARGE


@pytest.mark.heavy
def test_a_value_over_the_limit_is_named(client):
    with pytest.raises(CtlError, match="the value of /huge is too large for this server"):
        create(client, "/huge", b"\xff" * (BODY_BYTES_MAX + 1))

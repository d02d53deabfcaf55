"""A pause of a real member does not count against a renewed v2 key, unless a flag says so."""

import signal
import time
from urllib.parse import urlsplit

import pytest

from etcdpy.server.embedded.server import slot_of
from etcdpy.testing import EtcdCluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.server.v2.asking import ask

pytestmark = pytest.mark.slow

#: The keys must not expire if this process stalls before it pauses their member.
TTL_S = 4


def has(member, key):
    return member.request("GET", f"/v2/keys/{key}").status == 200


def test_a_renewed_key_outlasts_a_pause_and_then_ends(tmp_path):
    with (
        Member(Kind.ETCDPY, tmp_path / "default") as default,
        Member(Kind.ETCDPY, tmp_path / "off", "--extend-ttls-after-outage=false") as off,
    ):
        for member in (default.start(), off.start()):
            member.request("PUT", "/v2/keys/first", {"ttl": "0"})
        wait_until(lambda: not has(default, "first"), DEADLINE_S, "the first key expires")
        indexes = {}
        for member in (default, off):
            for key in ("renewed", "renewed", "once"):
                form = {"value": "v", "ttl": str(TTL_S)}
                indexes[member] = member.request("PUT", f"/v2/keys/{key}", form).index
            member.send_signal(signal.SIGSTOP)
        time.sleep(TTL_S + 0.2)
        for member in (default, off):
            member.send_signal(signal.SIGCONT)
        assert expired_after(off, indexes[off]) == ["/renewed", "/once"]
        assert expired_after(default, indexes[default]) == ["/once", "/renewed"]


def expired_after(member, index):
    keys = []
    while len(keys) < 2:
        path = f"/v2/keys/?wait=true&recursive=true&waitIndex={index + 1}"
        node = member.request("GET", path).json()["node"]
        index = node["modifiedIndex"]
        keys += [node["key"]] * (node["key"] != "/first")
    return keys


def test_a_clock_that_was_ahead_for_a_moment_extends_no_later_renewal():
    with EtcdCluster(1) as etcd:
        server = etcd.members[0]
        port = urlsplit(server.client_url).port
        conditions = slot_of(server).conditions

        def status(method, key, form=None):
            return ask(port, method, f"/v2/keys/{key}", form).status

        status("PUT", "other", "value=v&ttl=1000")  # keeps the SYNCs going
        for conditions.ahead_ns in (0, 90 * 10**9):
            status("PUT", "probe", "value=v&ttl=0")
            wait_until(lambda: status("GET", "probe") == 404, DEADLINE_S, "a SYNC")
        conditions.ahead_ns = 0
        for _ in range(2):
            status("PUT", "lock", "value=v&ttl=2")
        wait_until(lambda: status("GET", "lock") == 404, DEADLINE_S, "the key expires")

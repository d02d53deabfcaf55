"""With --join and --cluster-size, a cluster founds itself, grows and keeps its size."""

import shutil
import signal
import socket
from contextlib import suppress

import pytest

from etcdpy import Client, Error, PermissionDeniedError
from tests.cli.salvage.checking import Contents, salvage
from tests.harness.certificates import Authority
from tests.harness.cluster import ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.dns import NameServer
from tests.harness.healing import (
    KEYS,
    NO_LINGER,
    QUICK,
    TIMERS,
    HealingCluster,
    check_replaced,
    keys_of,
    make_leader,
    receive_readiness,
    wait_for_reason,
    wipe,
    write_keys,
)
from tests.harness.metrics import metrics
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member, wait_until
from tests.harness.secure import Files, SecureCluster
from tests.integration.storage.damage import read_files

pytestmark = pytest.mark.slow

EVICT_AFTER_S = "etcdpy.server.healing.planner.EVICT_AFTER_S"
TOKEN = "0123456789abcdef" * 4


def test_a_single_member_grows_to_its_size_and_a_standby_takes_over(tmp_path):
    with HealingCluster(tmp_path, 1, size=3) as cluster:
        first = cluster.start().members[0]
        second = cluster.launch_another()
        third = cluster.launch_another()
        cluster.wait_for_voters([first, second, third])
        standby = cluster.launch_another()
        wait_for_reason(standby, "not supported for learner")

        for member in cluster.members:
            member.constants[EVICT_AFTER_S] = 3
            member.kill()
        cluster.restart([first, second, standby])
        cluster.wait_for_voters([first, second, standby])
        assert keys_of(standby) == KEYS

        # The evicted machine returns as a standby, but not after an operator has removed it.
        third.constants |= NO_LINGER
        third.launch()
        wait_until(lambda: third.name in cluster.listed(), DEADLINE_S, "the machine returns")
        assert "must be removed" not in third.wait_for_log("deleted the data that was set aside")
        cluster.request_any(
            "DELETE", f"/v2/members/{cluster.listed()[third.name]['id']}", also=(410,)
        )
        assert third.wait_exit(DEADLINE_S) == 0
        third.launch()
        assert third.wait_exit(DEADLINE_S) == 0
        assert "the data-dir used by this member must be removed" in third.wait_for_log("data-dir")
        assert third.name not in cluster.listed()


def test_a_rolling_restart_adopts_join(tmp_path):
    with HealingCluster(tmp_path, 3) as cluster:
        for member in cluster.members:
            member.options = cluster.options
        a, b, c = cluster.start().members
        assert keys_of(c) == KEYS
        wipe(c)
        c.launch()
        assert c.wait_exit(DEADLINE_S) == 1
        assert "has already been bootstrapped" in c.log_text()
        assert "--auto-repair" in c.log_text()

        cluster.size = 3
        for member in (c, a, b):
            if member.is_running:
                member.stop()
            cluster.configure(member)
            member.peers = []
            member.launch()
            if member is c:
                wait_for_reason(c, "the leader runs without --auto-repair")
            else:
                member.wait_ready()
        ids = a.id, b.id
        check_replaced(cluster, c)
        assert (a.id, b.id) == ids
        wait_until(
            lambda: metrics(c.client_url)["etcdpy_cluster_size", ""] == 3, DEADLINE_S, "size"
        )


def test_joining_needs_the_token_which_is_never_sent(tmp_path):
    path = tmp_path / "token"
    other = tmp_path / "other"
    path.write_text(f"{TOKEN}\n")
    with HealingCluster(tmp_path, 1, size=2) as cluster, socket.socket() as listener:
        first = cluster.members[0]
        first.options += (f"--join-token-file={path}",)
        cluster.start()
        second = cluster.launch_another()
        wait_for_reason(second, "the join token is missing or wrong")
        second.kill()
        other.write_text(TOKEN[::-1])
        second.options += (f"--join-token-file={other}",)
        second.launch()
        wait_for_reason(second, "the join token is missing or wrong")
        second.kill()
        assert [*cluster.listed()] == [first.name]

        other.write_text(f"\ufeff{TOKEN}\r\n", "utf-8")
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        listener.settimeout(DEADLINE_S)
        second.options += (f"--join={first.peer_url},http://127.0.0.1:{listener.getsockname()[1]}",)
        second.launch()
        with listener.accept()[0] as connection:
            received = b""
            while not received.endswith(b"}"):
                received += connection.recv(4096) or pytest.fail("the request is incomplete")
        listener.close()
        assert b"X-Etcdpy-Join-Proof" in received
        assert TOKEN[:16].encode() not in received
        cluster.wait_for_voters(cluster.members)
        assert keys_of(second) == KEYS
        assert TOKEN[:16] not in first.log_text() + second.log_text()


def test_a_waiting_joiner_holds_the_lock_and_is_not_ready(tmp_path, monkeypatch):
    with (
        HealingCluster(tmp_path, 2, size=2) as cluster,
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd,
    ):
        a, b = cluster.members
        name = f"etcdpy-test-{a.peer_port}"
        systemd.bind(f"\0{name}")
        systemd.setblocking(False)
        monkeypatch.setenv("NOTIFY_SOCKET", f"@{name}")
        a.launch()
        wait_for_reason(a, "founding a cluster needs all listed members")
        assert a.request("GET", "/health").status == 503
        assert metrics(a.client_url) == {("etcdpy_repair_waiting", ""): 1}
        with pytest.raises(BlockingIOError):
            receive_readiness(systemd)
        with Member(Kind.ETCDPY, tmp_path / "second", data_dir=a.data_dir) as second:
            second.constants["etcdpy.cli.serve.member_process.LOCK_WARN_S"] = 0
            second.launch()
            second.wait_for_log("holds the lock")
        assert a.stop() == -signal.SIGTERM
        assert read_files(a.data_dir) == {}

        cluster.restart()
        systemd.settimeout(DEADLINE_S)
        assert [receive_readiness(systemd) for _ in (a, b)] == [b"READY=1"] * 2


@pytest.mark.soak
def test_a_running_member_that_is_evicted_still_obeys_signals(tmp_path):
    with HealingCluster(tmp_path, 3, size=3, steady=False) as cluster:
        a, b, c = cluster.members
        for member in cluster.members:
            member.constants[EVICT_AFTER_S] = 1
        cluster.start()
        standby = cluster.launch_another()
        wait_for_reason(standby, "not supported for learner")
        c.send_signal(signal.SIGSTOP)
        cluster.wait_for_voters([a, b, standby])
        b.kill()
        standby.kill()  # so that its join request is not granted
        c.send_signal(signal.SIGCONT)
        wait_for_reason(c, "the member waits to join its cluster")
        assert c.stop(signal.SIGINT) == -signal.SIGINT
        assert "Traceback" not in c.log_text()
        cluster.restart([b, standby])
        assert keys_of(standby) == KEYS


@pytest.mark.soak
def test_a_conflicting_log_is_kept_even_after_an_eviction(tmp_path):
    """A and B acknowledge writes. B is rolled back, and forms a quorum with C."""
    only_on_a = ["/key/a1", "/key/a2"]
    with HealingCluster(tmp_path, 3, size=3, steady=False) as cluster:
        a, b, c = cluster.start().members
        make_leader(cluster, a)  # or a write would wait for an election, and time out
        assert keys_of(b) == keys_of(c) == KEYS
        c.kill()
        b.send_signal(signal.SIGSTOP)
        shutil.copytree(b.data_dir, tmp_path / "copy")
        b.send_signal(signal.SIGCONT)
        write_keys(a, only_on_a * 2)  # so that its stored commit index covers them
        a.kill()
        wipe(b)
        (tmp_path / "copy").rename(b.data_dir)
        for member in (b, c):
            member.constants[EVICT_AFTER_S] = 1
        cluster.restart([b, c])
        standby = cluster.launch_another()
        cluster.wait_for_voters([b, c, standby])

        a.launch()
        wait_for_reason(a, "and only then remove its data directory")
        a.stop()
        assert "must be removed" not in a.log_text()
        assert a.name not in cluster.listed()

        saved = Contents.of_file(salvage(a.data_dir, tmp_path / "db", "--assume-no-auth").path)
        write_keys(b, {key.decode() for key in saved.keys} - {*keys_of(b)})
        assert keys_of(standby) == KEYS + only_on_a
        wipe(a)
        a.launch()
        wait_for_reason(a, "not supported for learner")


def test_a_repair_with_mutual_tls_and_authentication(tmp_path):
    files = Files.make(tmp_path / "certificates")
    flags = (*TIMERS, *files.flags(), *files.flags("peer-"), "--cluster-size=3")
    with SecureCluster(Kind.ETCDPY, tmp_path, 3, *flags, tls=files.context()) as cluster:
        for member in cluster.members:
            member.options += (f"--join={','.join(one.peer_url for one in cluster.members)}",)
            member.constants |= QUICK
            member.peers = []
        cluster.start()
        member = cluster.members[-1]

        def attempt(call, **login):
            """Return the result of a call to `member`, once it succeeds."""
            results = []

            def succeeds():
                options = {"ssl_context": files.context(), "timeout": 2, **login}
                with suppress(Error), Client(member.client_url, **options) as client:
                    results.append(call(client))
                return bool(results)

            wait_until(succeeds, DEADLINE_S, "the call succeeds")
            return results[0]

        root = {"user": "root", "password": "secret"}
        attempt(lambda client: client.put("key", "value"))
        with Client(member.client_url, ssl_context=files.context(), timeout=DEADLINE_S) as client:
            client.auth.add_user("root", "secret")
            client.auth.grant_role("root", "root")
            client.auth.enable()
        before = {one.id for one in attempt(lambda client: client.members.list(), **root)}
        wipe(member)
        (tmp_path / "password").write_text("secret")
        member.options += (f"--root-password-file={tmp_path / 'password'}",)
        member.launch()
        assert attempt(lambda client: client.get("key"), **root).value == b"value"
        after = attempt(lambda client: client.members.list(), **root)
        assert [one.name for one in after if one.id not in before] == [member.name]

        def count_voters():
            listed = attempt(lambda client: client.members.list(), **root)
            return sum(not one.is_learner for one in listed)

        wait_until(lambda: count_voters() == 3, DEADLINE_S, "the repaired member votes")
        anonymous = Client(member.client_url, ssl_context=files.context(), timeout=DEADLINE_S)
        with anonymous, pytest.raises(PermissionDeniedError):
            anonymous.get("key")


class Pod(ClusterMember):
    """A member with its own address and DNS name, on the same peer port as all others."""

    scheme = "http"

    @property
    def address(self):
        return f"127.0.0.{1 + int(self.name[1:])}"

    @property
    def peer_url(self):
        return f"{self.scheme}://{self.address}:{self.peer_port}"

    @property
    def advertised_peer_url(self):
        return f"{self.scheme}://{self.name}.etcd.test:{self.peer_port}"


@pytest.mark.soak
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_one_dns_name_lists_all_members(tmp_path, scheme):
    flags = []
    if scheme == "https":
        authority = Authority(tmp_path)
        pair = authority.issue("peer", "peer", dns=("etcd.test", "*.etcd.test"))
        flags = [*pair.flags("peer-"), f"--peer-trusted-ca-file={authority.path}"]
    with NameServer(tmp_path) as names, HealingCluster(tmp_path, 0, *flags, size=3) as cluster:
        names.private("true")  # skips the test without the right to mount
        port = free_port()
        cluster.seeds = [f"{scheme}://etcd.test:{port}"]
        for name in ("m1", "m2", "m3"):
            pod = Pod(Kind.ETCDPY, tmp_path / name, *cluster.options, name=name)
            pod.scheme = scheme
            pod.peer_port = port
            pod.resolv_conf = names.resolv_conf
            cluster.configure(pod)
            cluster.members.append(pod)
        first = cluster.members[0]

        def publish(pods):
            names.clear()
            for pod in cluster.members:
                names.add(f"{pod.name}.etcd.test", "A", pod.address)
            names.add("etcd.test", "A", *(pod.address for pod in pods))

        first.launch()
        wait_for_reason(first, f"founding a cluster needs all listed members ({cluster.seeds[0]}")
        publish([first])
        wait_for_reason(first, "founding a cluster needs 3 members, and 1 were found")
        publish(cluster.members)
        cluster.restart()
        first.wait_ready()
        cluster.start()

        # The name now leads only to the wiped member, but its peers still dial it.
        publish([first])
        wipe(first)
        first.launch()
        check_replaced(cluster, first)

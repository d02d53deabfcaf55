"""Members find each other after their addresses have changed, and register the new ones."""

import json

import pytest

from tests.cli.etcdctl.in_process import run
from tests.harness.certificates import Authority
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.dns import NameServer
from tests.harness.healing import KEYS, HealingCluster, keys_of, wipe, write_keys
from tests.harness.metrics import metrics
from tests.harness.ports import free_port
from tests.harness.process import Kind, ServerError, wait_until
from tests.server.healing.recover_command import recover

INTERVAL_MS = "etcdpy.server.healing.mover.INTERVAL_MS"


@pytest.fixture
def cluster(tmp_path):
    with HealingCluster(tmp_path, 3, steady=False) as cluster:
        for member in cluster.members:
            member.constants[INTERVAL_MS] = 50
        yield cluster


def move(cluster, ports):
    """Kill members and give them other peer ports, which `--initial-cluster` then lists."""
    for member, port in ports.items():
        member.kill()
        member.peer_port = port
    for member in cluster.members:
        member.peers = [f"{one.name}={one.peer_url}" for one in cluster.members]


def registered(cluster):
    listed = cluster.request_any("GET", "/v2/members").json()["members"]
    return {one["name"]: ",".join(one["peerURLs"]) for one in listed}


def wait_until_registered(cluster, members=None):
    """Wait until all running members list the current URLs, and have recorded their own move."""
    expected = {(one.name, one.peer_url) for one in members or cluster.members}

    def is_registered(member):
        listed = member.request("GET", "/v2/members").json()["members"]
        found = {(one["name"], ",".join(one["peerURLs"])) for one in listed}
        return expected <= found and recorded(member) == [[member.peer_url], []]

    wait_until(lambda: all(map(is_registered, cluster.running)), DEADLINE_S, "the new URLs")


def recorded(member):
    line = (member.data_dir / "member" / "etcdpy.peers").read_text().splitlines()[0]
    return json.loads(line.partition(" ")[2])["address"]


def update(cluster, member, url):
    cluster.request_any("PUT", f"/v2/members/{member.id}", {"peerURLs": [url]})


def count_mismatches(member):
    return metrics(member.client_url).get(("etcdpy_peer_refusals_total", "member id"), 0)


@pytest.mark.slow
def test_one_then_all_addresses_change_and_a_disk_is_lost_afterwards(cluster):
    a, b, c = cluster.start().members
    a.kill()
    a.peer_port = free_port()  # no other flag changes
    cluster.restart()
    wait_until_registered(cluster)
    assert cluster.count_actions("move") == 1

    move(cluster, {member: free_port() for member in cluster.members})
    cluster.restart()
    wait_until_registered(cluster)
    assert [count_mismatches(member) for member in (a, b, c)] == [0, 0, 0]
    assert "ID mismatch" not in "".join(member.log_text() for member in cluster.members)

    wipe(b)
    b.launch()
    cluster.wait_for_voters(cluster.members, but=b.id)
    assert keys_of(b) == KEYS
    assert registered(cluster)[b.name] == b.peer_url


@pytest.mark.slow
def test_members_swap_addresses_and_one_takes_that_of_a_dead_member(cluster):
    a, b, c = cluster.start().members
    move(cluster, {a: b.peer_port, b: a.peer_port})
    cluster.restart()
    wait_until_registered(cluster)

    c.kill()
    vacated = b.peer_url
    move(cluster, {b: c.peer_port, c: free_port()})
    cluster.restart([b])
    wait_until_registered(cluster, [a, b])
    assert registered(cluster)[c.name] == vacated
    write_keys(a, ["/key/20"])

    cluster.restart([c])  # its log knows nothing of all this
    wait_until_registered(cluster)
    assert keys_of(c) == [*KEYS, "/key/20"]


@pytest.mark.soak
def test_a_move_survives_a_crash_and_never_undoes_member_update(cluster):
    a = cluster.start().members[0]
    old = a.peer_url
    move(cluster, {a: free_port()})
    repairing, a.options = a.options, tuple(set(a.options) - {"--auto-repair"})
    cluster.restart()
    a.wait_for_log(f"run 'etcdctl member update {a.id} --peer-urls {a.peer_url}'")
    assert registered(cluster)[a.name] == old
    a.kill()
    a.options = repairing
    cluster.restart()  # with the same address as at its previous start
    wait_until_registered(cluster)

    update(cluster, a, old)
    a.kill()
    cluster.restart()
    with pytest.raises(ServerError, match="not within"):
        a.wait_for_log("auto-repair: moved", deadline_s=1)
    assert registered(cluster)[a.name] == old


@pytest.mark.soak
def test_a_url_that_does_not_lead_to_the_member_is_not_registered(cluster):
    a, b, _ = cluster.start().members
    before = registered(cluster)
    for port, reason in (
        (b.peer_port, f"{b.peer_url} belongs to member {b.name}"),
        (free_port(), "cannot reach itself there"),
    ):
        a.kill()
        a.proxy_port = port
        cluster.restart()
        a.wait_for_log(reason)
        assert registered(cluster) == before
    assert keys_of(a) == KEYS


@pytest.mark.soak
def test_without_the_flag_members_reconnect_and_send_snapshots_but_register_nothing(tmp_path):
    options = ("--snapshot-count=5", "--experimental-snapshot-catchup-entries=5")
    with Cluster(Kind.ETCDPY, tmp_path, 3, *options, steady=False) as cluster:
        a, b, c = cluster.start().members
        before = registered(cluster)
        c.kill()
        move(cluster, {a: free_port(), b: c.peer_port, c: free_port()})
        cluster.restart([a, b])

        def has_compacted():
            write_keys(a)
            return all(one.log_text().count("compacted raft log") >= 2 for one in (a, b))

        wait_until(has_compacted, DEADLINE_S, "compacted logs")
        # A peer that is dialled at another member's URL would be rejected there every second.
        dials = ("etcdpy_peer_dial_failures_total", "member id")
        counts = []

        def have_mismatches_stopped():
            counts.append(sum(metrics(one.client_url).get(dials, 0) for one in (a, b)))
            return len(counts) > 30 and counts[-30] == counts[-1] > 0

        wait_until(have_mismatches_stopped, DEADLINE_S, "no more ID mismatches")
        cluster.restart([c])
        assert keys_of(c) == KEYS
        c.wait_for_log("received and saved database snapshot")
        c.wait_for_log("etcdctl member update")
        assert metrics(c.client_url)["etcdpy_repair_actions_withheld_total", "move"] == 1
        assert registered(cluster) == before


@pytest.mark.soak
def test_recover_consults_a_survivor_whose_new_address_is_not_registered(tmp_path):
    with HealingCluster(tmp_path, 4, steady=False) as cluster:
        a, b, c, d = cluster.start().members
        c.kill()
        d.kill()
        move(cluster, {a: free_port(), b: free_port()})
        a.launch()
        b.launch()
        a.wait_for_log(f"reached peer {b.id} at {b.peer_url}")
        b.wait_for_log(f"reached peer {a.id} at {a.peer_url}")
        flags = ("--accept-data-loss", f"--confirm-stopped={c.name},{d.name}")
        code, output = recover(a, *flags)
        if "has a more recent log" in output:
            a = b
            (code, output) = recover(b, *flags)
        assert code == 0, output
        assert keys_of(a) == KEYS


class Pod(ClusterMember):
    """A member with its own address, and the same peer port as all others."""

    host = ""

    @property
    def peer_url(self):
        return f"https://{self.host}:{self.peer_port}"


@pytest.mark.soak
def test_members_find_each_other_through_one_dns_name_with_tls(tmp_path):
    authority = Authority(tmp_path)
    port = free_port()
    first, second, third = ([f"127.0.{net}.{host}" for host in (2, 3, 4)] for net in (8, 9, 10))
    # The second addresses are not in the certificate, so only the name can verify them.
    pair = authority.issue("peer", "peer", dns=("etcd.test",), ips=(*first, *third, "127.0.0.1"))
    options = (
        *pair.flags("peer-"),
        f"--peer-trusted-ca-file={authority.path}",
        "--peer-client-cert-auth",
        f"--join=https://etcd.test:{port}",
        "--cluster-size=3",
    )
    with NameServer(tmp_path) as names, Cluster(Kind.ETCDPY, tmp_path, 0, steady=False) as cluster:
        names.private("true")  # skips the test without the right to mount
        cluster.members = [Pod(Kind.ETCDPY, tmp_path / n, *options, name=n) for n in "abc"]
        for hosts, keys in ((first, KEYS[:5]), (second, KEYS[5:10]), (third, KEYS[10:])):
            names.clear()
            names.add("etcd.test.", "A", *hosts)
            for pod, host in zip(cluster.members, hosts, strict=True):
                pod.kill()
                pod.host, pod.peer_port, pod.resolv_conf = host, port, names.resolv_conf
            cluster.restart()
            write_keys(cluster.members[0], keys)
            if hosts is second:
                cluster.members[0].wait_for_log(f"at https://etcd.test[{second[1]}]:{port}")
                cluster.members[0].wait_for_log("cannot reach itself there")
        wait_until_registered(cluster)
        assert [keys_of(pod) for pod in cluster.members] == 3 * [KEYS]


def test_a_url_that_was_only_briefly_another_members_is_not_kept(tmp_path):
    """Two containers swap their addresses, and for a while each name leads to the other."""
    with Cluster(Kind.ETCDPY, tmp_path, 3, links=True) as cluster:
        a, b, c = cluster.start().members
        for member, other in ((a, b), (b, a)):
            member.kill()
            cluster.links.listen(member.name, other.peer_port)
        for member in (a, b):
            member.launch()
        for member, other in ((a, b), (b, a)):
            c.wait_for_log(f"reached peer {member.id} at {other.advertised_peer_url},")

        for member in (a, b):  # the names are right again, and the connections stay
            cluster.links.listen(member.name, member.peer_port)
        wait_until(lambda: check_cluster(c).startswith("OK"), DEADLINE_S, "a healthy cluster")


def test_a_connection_to_the_wrong_member_is_not_reused(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 3, links=True) as cluster:
        a, b, c = cluster.start().members
        cluster.links.listen(a.name, b.peer_port)
        assert "421" in check_cluster(c)
        cluster.links.listen(a.name, a.peer_port)
        wait_until(lambda: check_cluster(c).startswith("OK"), DEADLINE_S, "a healthy cluster")


def check_cluster(member):
    words = ["cluster", "status", "--check", "--accept=disk"]
    _, output, _ = run(words, {"ETCDCTL_ENDPOINTS": member.client_url}, b"", "/")
    return output.decode()

"""Makes the state of one member of a real cluster differ."""

from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import KEYS, HealingCluster, write_keys
from tests.server.healing.states import forge_snapshot, set_v2, v2_values

CHECKS = "etcdpy.server.healing.consistency."


def make_cluster(path, *options, count=3):
    """Return a cluster that compares often, and that waits for a slow member's report."""
    cluster = HealingCluster(path, count, *options, steady=False)
    for member in cluster.members:
        member.constants |= {CHECKS + "INTERVAL_S": 0.1, CHECKS + "UNDECIDED_S": DEADLINE_S}
    return cluster


def is_refusing(member):
    return b"it serves no keys" in member.request("GET", "/readyz/linearizable_read").body


def diverge(cluster, member, key):
    """Give `member` another v2 value, and make a write depend on it."""
    set_v2(member, key, "<right>")
    saved_count = member.log_text().count("saved snapshot")
    while member.log_text().count("saved snapshot") < saved_count + 2:
        write_keys(member, KEYS[:5])
    member.stop()
    forge_snapshot(member, b"<right>", b"<wrong>")
    cluster.restart()
    assert v2_values(member)[key] == "<wrong>"


def swap(cluster, key):
    path = f"/v2/keys{key}?prevValue=%3Cright%3E&value=swapped"
    cluster.request_any("PUT", path, also=(404, 412))

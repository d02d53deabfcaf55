"""Builds samples, and the document that is merged from them."""

from etcdpy.http.usage.clients import Client
from etcdpy.http.usage.prefixes import Prefix
from etcdpy.http.usage.summary import ClientUsage, Counts, PrefixUsage, Second, Snapshot, Totals
from etcdpy.server.access.viewer import Viewer
from etcdpy.server.monitoring.report.document import describe_cluster
from etcdpy.server.monitoring.report.load import load_of
from etcdpy.server.monitoring.report.query import Query
from etcdpy.server.monitoring.report.sample import Backup, Sample, State
from etcdpy.server.monitoring.report.situation import Part
from etcdpy.tree.stored_membership import Member

STATE = State("follower", 2, 1, 10, 10, 10, 5, 20480, 1 << 30, 4, 0, 0, 3, False, False, "1.0")
BACKUP = Backup(True, "s3://bucket/etcd", "t1", 5, 1000, 0.5, "s3://bucket/etcd denied access")
TOTALS = Totals(20, 4, 2, 0, {40: 20})
EVERYONE = Viewer()


def counts(requests, **others):
    return Counts(requests, 0, 0, 0, 0, 0, 0)._replace(**others)


def client(name, usage, path=None, kind="user", api="v3"):
    identity = Client(kind, name, api if kind == "user" else "")
    return ClientUsage(identity, usage, None if path is None else Prefix(api, path))


def prefix(path, usage, api="v3"):
    return PrefixUsage(Prefix(api, path), usage)


def sample(clients=(), prefixes=(), seconds=(), window_s=2.0, **state):
    history = [Second(second * 1000, 1.0, TOTALS) for second in seconds]
    snapshot = Snapshot(window_s, TOTALS, 0, list(clients), list(prefixes), history)
    return Sample(STATE._replace(**state), [], [], None, load_of(snapshot))


def merge(*outcomes, viewer=EVERYONE, **query):
    """Return the document of the first member. The members' IDs count from 1."""
    parts = [Part(Member(n, (), f"m{n}"), outcome) for n, outcome in enumerate(outcomes, 1)]
    return describe_cluster(parts, outcomes[0].load, viewer, Query(**query))

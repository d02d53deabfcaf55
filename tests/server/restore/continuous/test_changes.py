"""A replay reports each deleted key, or the extent of a large deletion."""

import pytest

from etcdpy.mvcc import command
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.interval import KeyInterval
from etcdpy.server.restore.continuous.changes import (
    LISTED_DELETIONS_MAX,
    Change,
    ChangeCollector,
    v2_path_of,
)
from etcdpy.server.restore.continuous.choosing import Axis, Point
from etcdpy.server.restore.continuous.listing import open_archive, read_catalogs
from etcdpy.server.restore.continuous.replaying import replay
from etcdpy.server.restore.continuous.restoring import (
    find_route,
    rebuild,
    temporary_versions,
)
from etcdpy.server.restore.continuous.sparse import Scope, SparseLoader
from etcdpy.server.restore.continuous.spooling import fetching_once
from tests.server.restore.continuous import backups


@pytest.mark.parametrize("count", [LISTED_DELETIONS_MAX, LISTED_DELETIONS_MAX + 1])
def test_a_large_deletion_is_one_change_from_its_first_key_to_its_last(tmp_path, count):
    cluster = backups.Source(tmp_path)
    keys = [b"b/%02d" % number for number in range(count)]
    for key in (b"a", *keys, b"c"):
        cluster.put(key, b"")
    cluster.checkpoint()
    cluster.apply_v3(command.DELETE_RANGE, rpc.DeleteRangeRequest(key=b"a", range_end=b"d"))
    cluster.ship()
    scope = Scope(KeyInterval(b"b/", b"b0"), has_v2=False)
    entries = []
    with (
        temporary_versions() as versions,
        fetching_once(open_archive(str(tmp_path), "")) as archive,
    ):
        route = find_route(archive, read_catalogs(archive), "", Point(Axis.INDEX, count + 2))
        whole = route._replace(point=Point(Axis.INDEX, count + 3))
        state = rebuild(archive, SparseLoader(archive, whole, versions, scope), route, "the puts")
        ChangeCollector(state, scope, v2_path_of("/"), entries.append)
        assert replay(archive, state, whole.span, whole.point, pytest.fail)
    listed = [Change("v3", "delete", key) for key in keys]
    summary = [Change("v3", "delete", keys[0], keys[-1], count)]
    assert [(one.deleted, one.changes) for one in entries] == [
        (keys, summary if count > LISTED_DELETIONS_MAX else listed)
    ]

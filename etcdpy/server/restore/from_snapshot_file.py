"""Creates a new member's data directory from a snapshot file of etcd or etcdpy.

The result is a new cluster with the members of `--initial-cluster`, each of which must be restored
from the same file. Keys keep their revisions, and leases, users, roles and the v2 store are
restored too. The I/O is blocking, because nothing else runs yet.

Source: spec/v3/snapshot-file.md sections 3 and 5.
"""

import logging
from pathlib import Path

from etcdpy.base.bolt.reader import BoltFile
from etcdpy.base.errors import ConfigError
from etcdpy.base.levels import V2_GUARANTEES
from etcdpy.base.logs import fields
from etcdpy.server.bootstrap.initial_cluster import NewCluster
from etcdpy.server.restore.continuous.bump import BUMP_STEP
from etcdpy.server.restore.new_member import NewMember
from etcdpy.server.restore.snapshot_file_v2 import read_v2
from etcdpy.server.restore.snapshot_file_v3 import (
    INVALID_SNAPSHOT_ERRORS,
    SnapshotFileReader,
    check_digest,
)
from etcdpy.server.settings.config import Config
from etcdpy.store.directory.datadir import DataDir
from etcdpy.tree.history import History
from etcdpy.tree.tree import Tree

log = logging.getLogger("etcdpy.snapshot")


async def restore(
    config: Config, data_dir: DataDir, path: Path, *, verify_hash: bool, bump: int = 0
) -> int:
    """Create a data directory with the contents of a snapshot file, and return its revision.

    `bump` is added to the revision, and all earlier history is then dropped. The same happens to
    the v2 index in every restore, with at least `BUMP_STEP`. If the restore fails or is
    interrupted, a member refuses to start with this directory, and the restore can be repeated.

    Raises: ConfigError if the file is invalid or the settings do not describe a cluster; FatalError
        if the disk fails.
    """
    member = await NewMember.begin(config, data_dir)
    _log_step("restoring snapshot", config, path)
    try:
        if verify_hash:
            check_digest(path)
        with BoltFile(path) as file:
            v2 = read_v2(file)
            reader = SnapshotFileReader(file, len(member.cluster.initial_members), bump)
            store, bumped = reader.read(member.new_engine, member.write_versions)
    except INVALID_SNAPSHOT_ERRORS as error:
        raise ConfigError(f"{path} can't be restored: {error}") from error
    if v2 is not None:
        log.log(logging.WARNING if v2.needs_warning else logging.INFO, "%s", v2.describe())
    tree = Tree() if v2 is None else v2.tree
    # At a lower feature level, this release must write the same tree as older ones.
    if member.level >= V2_GUARANTEES:
        # A v2 watcher may be past the saved index, and would keep a value that is now undone.
        tree.index += max(bump, BUMP_STEP)
        tree.history = History()
    member.write(store, tree, bumped=bumped)
    member.finish()
    _log_members(member.cluster)
    _log_step("restored snapshot", config, path)
    return store.revision


def _log_step(event: str, config: Config, path: Path) -> None:
    """Log one of etcdutl's lines, which scripts look for."""
    extra = fields(event, path=path, wal_dir=config.wal_dir, data_dir=config.data_dir)
    log.info("%s %s (data-dir %s)", event, path, config.data_dir, extra=extra)


def _log_members(cluster: NewCluster) -> None:
    """Log etcdutl's line for each member, which scripts take for success."""
    cluster_id = f"{cluster.cluster_id:x}"
    for member in cluster.initial_members:
        extra = fields(
            "added member",
            cluster_id=cluster_id,
            local_member_id="0",
            added_peer_id=f"{member.id:x}",
            added_peer_peer_urls=member.peer_urls,
            added_peer_is_learner=False,
        )
        urls = " ".join(member.peer_urls)
        log.info("added member %x [%s] to cluster %s", member.id, urls, cluster_id, extra=extra)

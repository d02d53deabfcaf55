"""Connects continuous backup to a member. Only a member with `--backup-url` imports this."""

from etcdpy.server.backup.archive import Archive
from etcdpy.server.backup.shipping.context import Policy
from etcdpy.server.backup.shipping.shipper import Shipper
from etcdpy.server.replica.replica import Replica
from etcdpy.server.settings.config import Config


def attach_shipper(config: Config, archive: Archive, replica: Replica) -> Shipper:
    """Return a shipper that follows the replica's snapshots and limits its log compaction."""
    policy = Policy(config.backup_retention_s, config.backup_allow_unencrypted)
    shipper = Shipper(replica, archive, policy)
    replica.snapshotter.on_captured = shipper.note_capture
    replica.snapshotter.limit_compaction = shipper.limit_compaction
    return shipper

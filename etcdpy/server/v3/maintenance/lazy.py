"""The modules that only a snapshot file or a hash needs, each imported on first use."""

from typing import TYPE_CHECKING

from etcdpy.base.lazy import LazyModule

if TYPE_CHECKING:
    from etcdpy.base.bolt import writer
    from etcdpy.server.v3.maintenance import snapshot_file
else:
    snapshot_file = LazyModule("etcdpy.server.v3.maintenance.snapshot_file")
    writer = LazyModule("etcdpy.base.bolt.writer")

__all__ = ["snapshot_file", "writer"]

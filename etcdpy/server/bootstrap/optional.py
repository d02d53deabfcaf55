"""The start-up modules that a new single member does not need, each imported on first use."""

from typing import TYPE_CHECKING

from etcdpy.base.lazy import LazyModule

if TYPE_CHECKING:
    from etcdpy.server.bootstrap import (
        discovery,
        dns_discovery,
        force_new_cluster,
        joining,
        loading,
        v3_discovery,
    )
else:
    force_new_cluster = LazyModule("etcdpy.server.bootstrap.force_new_cluster")
    discovery = LazyModule("etcdpy.server.bootstrap.discovery")
    dns_discovery = LazyModule("etcdpy.server.bootstrap.dns_discovery")
    joining = LazyModule("etcdpy.server.bootstrap.joining")
    loading = LazyModule("etcdpy.server.bootstrap.loading")
    v3_discovery = LazyModule("etcdpy.server.bootstrap.v3_discovery")

__all__ = ["discovery", "dns_discovery", "force_new_cluster", "joining", "loading", "v3_discovery"]

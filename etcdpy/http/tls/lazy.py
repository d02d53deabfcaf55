"""The modules that only a process with TLS needs, each imported on first use."""

from typing import TYPE_CHECKING

from etcdpy.base.lazy import LazyModule

if TYPE_CHECKING:
    from etcdpy.http.tls import alerts, building, verification
else:
    alerts = LazyModule("etcdpy.http.tls.alerts")
    building = LazyModule("etcdpy.http.tls.building")
    verification = LazyModule("etcdpy.http.tls.verification")

__all__ = ["alerts", "building", "verification"]

"""The modules that only a process with TLS needs, each imported on first use."""

from typing import TYPE_CHECKING

from etcdpy.base.lazy import LazyModule

if TYPE_CHECKING:
    from etcdpy.http.tls import building, source_check, transport, verification
else:
    building = LazyModule("etcdpy.http.tls.building")
    source_check = LazyModule("etcdpy.http.tls.source_check")
    transport = LazyModule("etcdpy.http.tls.transport")
    verification = LazyModule("etcdpy.http.tls.verification")

__all__ = ["building", "source_check", "transport", "verification"]

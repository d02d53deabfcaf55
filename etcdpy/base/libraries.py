"""Third-party libraries that many members never need, each imported on first use.

They account for a third of a member's import time, and a single-member cluster contacts neither
peers nor DNS servers.
"""

from typing import TYPE_CHECKING

from etcdpy.base.lazy import LazyModule

if TYPE_CHECKING:
    import aiohttp
    import yarl
    from dns import asyncresolver, exception, resolver
else:
    aiohttp = LazyModule("aiohttp")
    asyncresolver = LazyModule("dns.asyncresolver")
    exception = LazyModule("dns.exception")
    resolver = LazyModule("dns.resolver")
    yarl = LazyModule("yarl")

__all__ = ["aiohttp", "asyncresolver", "exception", "resolver", "yarl"]

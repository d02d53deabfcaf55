"""Libraries that many members never need: each is loaded when something of it is first used.

They take a third of the time in which Python loads a member, and one that is alone asks no other
member and no name server.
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

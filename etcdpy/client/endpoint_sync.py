"""Replaces a client's endpoints with the client URLs in its cluster's member list."""

import logging
import math
import os
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress

from etcdpy.base.system.real_clock import monotonic
from etcdpy.client.admin.member_calls import read_member_list
from etcdpy.client.core.loopback import is_local, is_responder_local
from etcdpy.client.runtime import Runtime
from etcdpy.client.settings import Settings
from etcdpy.exceptions import ClientClosedError
from etcdpy.http.grpc.endpoints import Endpoint
from etcdpy.pb.messages.cluster import Member

log = logging.getLogger("etcdpy.client")


class EndpointSync:
    """Syncs once with `sync`, or repeatedly between `start` and `stop`."""

    def __init__(
        self, runtime: Runtime, settings: Settings, replace: Callable[[Sequence[str]], None]
    ) -> None:
        """`runtime` must have no other background work, because `close` ends all of it."""
        self._runtime = runtime
        self._settings = settings
        self._replace = replace
        self._is_stopped = False
        # The key is a process ID, because a forked child must start its own background work.
        self._wakeups: dict[int, Callable[[], None]] = {}

    async def sync(self, timeout: float | None) -> tuple[str, ...]:
        """Replace the endpoints, unless no member has a usable URL. Raises: Error."""
        response = await self._runtime.run(read_member_list(), timeout)
        has_tls = self._settings.tls is not None
        given = [Endpoint.parse(text, has_tls=has_tls) for text in self._settings.endpoints]
        balancer = self._runtime.balancer
        urls = usable_urls(response.members, given, is_responder_local(response, balancer.listed))
        if not urls:
            log.warning("keeping the current endpoints: no member advertises a usable client URL")
        elif set(urls) != set(balancer.listed):
            log.info("the endpoints are now %s", ",".join(urls))
            self._replace(urls)
        return balancer.listed

    def start(self, interval_s: float) -> None:
        """Sync now and after each interval in the background, unless this process already does."""
        if os.getpid() in self._wakeups:
            return
        signal = self._runtime.signal()
        wake = signal.set
        if self._wakeups.setdefault(os.getpid(), wake) is not wake:  # another thread was first
            return

        async def follow() -> None:
            is_failing = False
            while not self._is_stopped:
                try:
                    # A client without a timeout must not wait for one member list for ever.
                    limit_s = max(interval_s, 10)
                    await self.sync(min(self._runtime.resolve_timeout_s(None), limit_s))
                    is_failing = False
                except ClientClosedError:
                    return
                except Exception as error:
                    if not is_failing and not self._is_stopped:
                        log.warning("keeping the current endpoints: %s", error)
                    is_failing = True
                await signal.wait(monotonic() + interval_s)

        self._runtime.start(follow, "etcdpy endpoints")

    def stop(self) -> None:
        """Tell the background work to end."""
        self._is_stopped = True
        if wake := self._wakeups.get(os.getpid()):
            wake()

    async def close(self) -> None:
        """Cancel and await the background task of an asyncio client."""
        self.stop()
        await self._runtime.join(math.inf)


def usable_urls(
    members: Iterable[Member], given: Sequence[Endpoint], may_be_local: bool
) -> list[str]:
    """Return the URLs of the voting members that can replace the endpoints `given` by the user.

    A client that used only TLS never gets a URL without it, nor the other way round.
    """
    kinds = {endpoint.is_tls for endpoint in given}
    urls = []
    for member in members:
        if member.isLearner:
            continue
        for url in member.clientURLs:
            with suppress(ValueError):
                if Endpoint.parse(url).is_tls in kinds and (may_be_local or not is_local(url)):
                    urls.append(url)
    return urls

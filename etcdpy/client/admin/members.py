"""`client.members`."""

import builtins
from collections.abc import Sequence

from etcdpy.client.admin import member_calls as calls
from etcdpy.client.admin.member_calls import Member
from etcdpy.client.runtime import Runtime
from etcdpy.client.twins import blocking


class AsyncMembers:
    """`AsyncClient.members`: lists and changes the members of the cluster."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime

    async def list(
        self, *, serializable: bool = False, timeout: float | None = None
    ) -> builtins.list[Member]:
        """Return all members. A `serializable` list needs no quorum, but may be out of date."""
        return await self._runtime.run(calls.list_members(serializable=serializable), timeout)

    async def add(
        self, peer_urls: str | Sequence[str], *, learner: bool = False, timeout: float | None = None
    ) -> Member:
        """Add a member, which must then be started with `initial-cluster-state=existing`.

        A voting member counts towards the quorum at once, so add a `learner` and promote it later.

        Raises: AlreadyExistsError if a member has one of these URLs.
        """
        return await self._runtime.run(calls.add(peer_urls, learner=learner), timeout)

    async def promote(self, member: int | Member, *, timeout: float | None = None) -> None:
        """Make a learner a voting member.

        Raises: NotFoundError; RequestError if the learner has not caught up with the leader yet.
        """
        await self._runtime.run(calls.promote(member), timeout)

    async def update(
        self, member: int | Member, peer_urls: str | Sequence[str], *, timeout: float | None = None
    ) -> None:
        """Replace a member's peer URLs. On etcd 3.5, this also turns a learner into a voter.

        Raises: NotFoundError, AlreadyExistsError.
        """
        await self._runtime.run(calls.update(member, peer_urls), timeout)

    async def remove(self, member: int | Member, *, timeout: float | None = None) -> None:
        """Remove a member permanently. Raises: NotFoundError."""
        await self._runtime.run(calls.remove(member), timeout)


class Members:
    """`Client.members`: lists and changes the members of the cluster."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime

    list = blocking(AsyncMembers.list)
    add = blocking(AsyncMembers.add)
    promote = blocking(AsyncMembers.promote)
    update = blocking(AsyncMembers.update)
    remove = blocking(AsyncMembers.remove)

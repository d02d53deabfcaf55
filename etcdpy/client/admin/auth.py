"""`client.auth`."""

from etcdpy.client.admin import auth_calls as calls
from etcdpy.client.admin.auth_calls import Access, AuthStatus, Role, User
from etcdpy.client.runtime import Runtime
from etcdpy.client.twins import blocking


class AsyncAuth:
    """`AsyncClient.auth`: manages authentication, users, roles and permissions of the v3 API."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime

    async def enable(self, *, timeout: float | None = None) -> None:
        """Enable authentication. The user "root" must exist and have the role "root"."""
        await self._runtime.run(calls.enable(), timeout)

    async def disable(self, *, timeout: float | None = None) -> None:
        """Disable authentication. Users and roles are kept."""
        await self._runtime.run(calls.disable(), timeout)

    async def status(self, *, timeout: float | None = None) -> AuthStatus:
        """Return whether authentication is enabled. It needs etcd 3.5 or later."""
        return await self._runtime.run(calls.status(), timeout)

    async def add_user(
        self, user: str, password: str | None, *, timeout: float | None = None
    ) -> None:
        """Add a user. With a password of None, only a client certificate authenticates the user.

        Raises: AlreadyExistsError.
        """
        await self._runtime.run(calls.add_user(user, password), timeout)

    async def get_user(self, user: str, *, timeout: float | None = None) -> User:
        """Return a user with its roles. Raises: NotFoundError."""
        return await self._runtime.run(calls.get_user(user), timeout)

    async def list_users(self, *, timeout: float | None = None) -> list[str]:
        """Return the names of all users."""
        return await self._runtime.run(calls.list_users(), timeout)

    async def delete_user(self, user: str, *, timeout: float | None = None) -> None:
        """Delete a user. Raises: NotFoundError."""
        await self._runtime.run(calls.delete_user(user), timeout)

    async def change_password(
        self, user: str, password: str, *, timeout: float | None = None
    ) -> None:
        """Change a user's password. Clients that log in as this user must then be created again.

        Raises: NotFoundError.
        """
        await self._runtime.run(calls.change_password(user, password), timeout)

    async def grant_role(self, user: str, role: str, *, timeout: float | None = None) -> None:
        """Give a user a role. Raises: NotFoundError."""
        await self._runtime.run(calls.grant_role(user, role), timeout)

    async def revoke_role(self, user: str, role: str, *, timeout: float | None = None) -> None:
        """Take a role from a user. Raises: RequestError if the user does not have it."""
        await self._runtime.run(calls.revoke_role(user, role), timeout)

    async def add_role(self, role: str, *, timeout: float | None = None) -> None:
        """Add a role without permissions. Raises: AlreadyExistsError."""
        await self._runtime.run(calls.add_role(role), timeout)

    async def get_role(self, role: str, *, timeout: float | None = None) -> Role:
        """Return a role with its permissions. Raises: NotFoundError."""
        return await self._runtime.run(calls.get_role(role), timeout)

    async def list_roles(self, *, timeout: float | None = None) -> list[str]:
        """Return the names of all roles."""
        return await self._runtime.run(calls.list_roles(), timeout)

    async def delete_role(self, role: str, *, timeout: float | None = None) -> None:
        """Delete a role and take it from all users. Raises: NotFoundError."""
        await self._runtime.run(calls.delete_role(role), timeout)

    async def grant_permission(
        self,
        role: str,
        access: Access,
        key: str | bytes,
        end: str | bytes | None = None,
        *,
        prefix: bool = False,
        timeout: float | None = None,
    ) -> None:
        r"""Give a role "read", "write" or "readwrite" access to a key, a prefix or `[key, end)`.

        An empty prefix means all keys, and an `end` of "\0" means all keys from `key` on.

        Raises: NotFoundError.
        """
        await self._runtime.run(
            calls.grant_permission(role, access, key, end, prefix=prefix), timeout
        )

    async def revoke_permission(
        self,
        role: str,
        key: str | bytes,
        end: str | bytes | None = None,
        *,
        prefix: bool = False,
        timeout: float | None = None,
    ) -> None:
        """Take a permission from a role. Name the keys exactly as they were granted.

        Raises: RequestError if the role does not have it.
        """
        await self._runtime.run(calls.revoke_permission(role, key, end, prefix=prefix), timeout)


class Auth:
    """`Client.auth`: manages authentication, users, roles and permissions of the v3 API."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime

    enable = blocking(AsyncAuth.enable)
    disable = blocking(AsyncAuth.disable)
    status = blocking(AsyncAuth.status)
    add_user = blocking(AsyncAuth.add_user)
    get_user = blocking(AsyncAuth.get_user)
    list_users = blocking(AsyncAuth.list_users)
    delete_user = blocking(AsyncAuth.delete_user)
    change_password = blocking(AsyncAuth.change_password)
    grant_role = blocking(AsyncAuth.grant_role)
    revoke_role = blocking(AsyncAuth.revoke_role)
    add_role = blocking(AsyncAuth.add_role)
    get_role = blocking(AsyncAuth.get_role)
    list_roles = blocking(AsyncAuth.list_roles)
    delete_role = blocking(AsyncAuth.delete_role)
    grant_permission = blocking(AsyncAuth.grant_permission)
    revoke_permission = blocking(AsyncAuth.revoke_permission)

"""The blocking client. `async_client` has the same methods; keep the two in step."""

from collections.abc import Callable, Iterable
from contextlib import closing
from functools import partial
from os import PathLike
from typing import Any, Self

from etcdpy.base.lazy import ssl
from etcdpy.client import kv
from etcdpy.client.admin.auth import Auth
from etcdpy.client.admin.maintenance import Maintenance
from etcdpy.client.admin.members import Members
from etcdpy.client.arguments import to_prefix_range, to_range
from etcdpy.client.blocking import Caller
from etcdpy.client.blocking_runtime import BlockingRuntime
from etcdpy.client.coordination import lease_state
from etcdpy.client.coordination.contender import Contender, ContenderSpec
from etcdpy.client.coordination.elections import Election
from etcdpy.client.coordination.keeper import Keeper
from etcdpy.client.coordination.leases import Lease, LeaseSpec
from etcdpy.client.coordination.locks import Lock, Semaphore
from etcdpy.client.endpoint_sync import EndpointSync
from etcdpy.client.environment import arguments_from_env
from etcdpy.client.iterators import Watch
from etcdpy.client.kv_methods import KvMethods
from etcdpy.client.results import Event
from etcdpy.client.runtime import finish
from etcdpy.client.settings import (
    DEFAULT_ENDPOINT,
    explains_foreign_arguments,
    make_settings,
    make_tls,
    to_interval_s,
)
from etcdpy.client.view_updater import ViewUpdater
from etcdpy.client.views import View
from etcdpy.client.watch_state import WatchState


class Client(KvMethods):
    """A thread-safe client for the v3 API of etcdpy or etcd. Use it in a `with` block, or close it.

    Keys and values are `bytes`; a `str` argument is encoded as UTF-8. A method that sends a
    request takes a `timeout` in seconds, where None is the client's default and `math.inf` is no
    limit. `lock` and `semaphore` wait without a limit by default.

    The client uses one endpoint until it fails, then switches to the next. Reads are retried until
    the timeout, unless the client has never reached a member and every endpoint has failed. A
    write is retried only if it certainly was not executed; otherwise it raises UnavailableError or
    DeadlineExceededError with `may_have_applied` set. Other failed requests raise RequestError or
    one of its subclasses, and wrong arguments TypeError or ValueError.
    """

    @explains_foreign_arguments
    def __init__(
        self,
        endpoints: str | Iterable[str] = DEFAULT_ENDPOINT,
        *,
        user: str | None = None,
        password: str | None = None,
        ca_file: str | PathLike[str] | None = None,
        cert_file: str | PathLike[str] | None = None,
        key_file: str | PathLike[str] | None = None,
        ssl_context: ssl.SSLContext | None = None,
        timeout: float | None = 10,
        namespace: str | bytes = "",
        auto_sync_interval: float | None = None,
    ) -> None:
        """Check the arguments and read the TLS files. The first call connects.

        `endpoints` are the client URLs of one cluster, as a list or separated by commas. With
        `user` and `password`, the client logs in, and does so again when its token expires.
        `ca_file` replaces the system's certificate authorities, and `cert_file` and `key_file` are
        the client's certificate; `ssl_context` is the alternative to these three. `timeout` is the
        default limit for each call in seconds, including retries; None is no limit.

        `namespace` is a prefix that the client adds to every key that it sends, and removes from
        every key that it receives. The keys of permissions in `auth` are not changed. Revisions,
        lease IDs and `compact` still apply to the whole cluster, and it is not access control.

        The certificate files are read again for new connections if they have changed. With
        `auto_sync_interval`, the client calls `sync_endpoints` in the background when it is first
        used, and then after that many seconds each time.
        """
        tls = make_tls(ca_file, cert_file, key_file, ssl_context, is_blocking=True)
        self._settings = make_settings(endpoints, user, password, tls, timeout, namespace=namespace)
        self._caller = Caller(self._settings)
        self._runtime = BlockingRuntime(self._caller, self._settings)
        self._keeper = Keeper(self._runtime)
        runtime = BlockingRuntime(self._caller, self._settings)
        self._sync = EndpointSync(runtime, self._settings, self._caller.redirect)
        if interval_s := to_interval_s(auto_sync_interval):
            self._caller.on_use = partial(self._sync.start, interval_s)
            self._caller.track(self._sync.stop)

    @classmethod
    def from_env(cls, **options: Any) -> Self:
        """Create a client from etcdctl's environment variables, such as `ETCDCTL_ENDPOINTS`.

        `options` are arguments of the constructor, and override the variables.

        Raises: ValueError for an invalid or unsupported variable.
        """
        return cls(**arguments_from_env(options))

    @property
    def endpoints(self) -> tuple[str, ...]:
        """The endpoints, in the order in which they were given or `sync_endpoints` found them."""
        return self._caller.endpoints

    def sync_endpoints(self, *, timeout: float | None = None) -> tuple[str, ...]:
        """Replace the endpoints with the client URLs of the voting members, and return them.

        Calls and watches in progress continue. If no member has a usable URL, nothing changes.
        A sync never switches between `https://` and `http://`, and accepts `localhost` URLs only
        if the client already uses one that the responding member advertises.
        """
        return finish(self._sync.sync(timeout))

    @property
    def members(self) -> Members:
        """Lists and changes the members of the cluster."""
        return Members(self._runtime)

    @property
    def auth(self) -> Auth:
        """Manages authentication, users, roles and permissions."""
        return Auth(self._runtime)

    @property
    def maintenance(self) -> Maintenance:
        """Status, alarms, backups and other maintenance."""
        return Maintenance(self._runtime)

    def close(self) -> None:
        """Close the connections. Calls and watches in progress raise ClientClosedError.

        Locks and leaderships are released. Other leases are no longer renewed, and expire.
        """
        # Closing the keeper through `Caller.track` would create a reference cycle, and a dropped
        # client would then keep its sockets open.
        with closing(self._caller):
            finish(self._keeper.close())

    def __enter__(self) -> Self:
        self._caller.check_open()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return self._settings.describe("Client", is_closed=self._caller.is_closed)

    def watch(
        self,
        key: str | bytes,
        *,
        start_revision: int | None = None,
        prev_kv: bool = False,
        timeout: float | None = None,
    ) -> Watch:
        """Watch a key. The watch reports every change that is made after this call returns.

        With `start_revision`, it begins with the changes from that revision on. `prev_kv` adds the
        previous pair to each event. `timeout` limits only the start of the watch; use its `poll`
        method to limit the wait for an event.
        """
        return self._watch(kv.single(key), start_revision, prev_kv, timeout)

    def watch_prefix(
        self,
        prefix: str | bytes,
        *,
        start_revision: int | None = None,
        prev_kv: bool = False,
        timeout: float | None = None,
    ) -> Watch:
        """Like `watch`, for all keys with a prefix. The empty prefix selects all keys."""
        return self._watch(to_prefix_range(prefix), start_revision, prev_kv, timeout)

    def watch_range(
        self,
        start: str | bytes,
        end: str | bytes | None,
        *,
        start_revision: int | None = None,
        prev_kv: bool = False,
        timeout: float | None = None,
    ) -> Watch:
        """Like `watch`, for the keys with start <= key < end. An end of None is unlimited."""
        return self._watch(to_range(start, end), start_revision, prev_kv, timeout)

    def view(
        self,
        prefix: str | bytes,
        *,
        on_change: Callable[[View, tuple[Event, ...]], object] | None = None,
        timeout: float | None = None,
    ) -> View:
        """Return a mapping of the keys with a prefix, which updates itself in the background.

        `on_change(view, events)` is called in the view's thread: first with a PUT event for each
        existing key, then once per revision, and after an outage once with the net changes. The
        view does not change during a call. `timeout` limits the start and each page that is read.
        """
        return View(ViewUpdater(self._keeper, to_prefix_range(prefix), timeout), on_change)

    def lease(
        self,
        ttl: float,
        *,
        keep_alive: bool = True,
        on_lost: Callable[[Lease], object] | None = None,
        timeout: float | None = None,
    ) -> Lease:
        """Grant a lease of `ttl` seconds, rounded up and raised to the server's minimum.

        With `keep_alive` it is renewed in the background. If it is lost, other than by `revoke` or
        by closing the client, `on_lost(lease)` is called once. Callbacks run one at a time in a
        thread of the client.
        """
        spec = LeaseSpec(keep_alive, on_lost, timeout, ttl_s=lease_state.to_ttl(ttl))
        return Lease(self._keeper, spec)

    def attach_lease(
        self,
        lease_id: int,
        *,
        keep_alive: bool = True,
        on_lost: Callable[[Lease], object] | None = None,
        timeout: float | None = None,
    ) -> Lease:
        """Like `lease`, for an existing lease. Without `keep_alive`, this does not renew it.

        Raises: LeaseNotFoundError.
        """
        return Lease(self._keeper, LeaseSpec.of_id(lease_id, keep_alive, on_lost, timeout))

    def list_leases(self, *, timeout: float | None = None) -> list[int]:
        """Return the IDs of all leases in the cluster."""
        return self._caller.run(lease_state.list_ids(), timeout)

    def lock(
        self,
        name: str | bytes,
        *,
        ttl: float = 60,
        timeout: float | None = None,
        on_lost: Callable[[Lock], object] | None = None,
    ) -> Lock:
        """Return a lock, which is not acquired yet. It uses the keys under `name + "/"`.

        If its holder dies, the lock is free after `ttl` seconds. `timeout` limits the wait for
        other holders, where None is no limit. `on_lost` is called as for `lease`.
        """
        spec = ContenderSpec.of(name, ttl, timeout, on_lost)
        return Lock(Contender(self._keeper, spec, "lock"))

    def semaphore(
        self,
        name: str | bytes,
        count: int,
        *,
        ttl: float = 60,
        timeout: float | None = None,
        on_lost: Callable[[Semaphore], object] | None = None,
    ) -> Semaphore:
        """Return a lock that admits up to `count` holders; the other arguments are as for `lock`.

        All users of a name should pass the same `count`, because each applies its own.
        """
        spec = ContenderSpec.of(name, ttl, timeout, on_lost, count)
        return Semaphore(Contender(self._keeper, spec, "semaphore"))

    def election(
        self,
        name: str | bytes,
        *,
        ttl: float = 60,
        on_lost: Callable[[Election], object] | None = None,
    ) -> Election:
        """Return an election to campaign in or to observe. It uses the keys under `name + "/"`.

        If the leader dies, the next candidate leads after `ttl` seconds. `on_lost` is called as
        for `lease`.
        """
        spec = ContenderSpec.of(name, ttl, None, on_lost)
        return Election(Contender(self._keeper, spec, "election"))

    def _watch(
        self, span: kv.Span, start_revision: int | None, prev_kv: bool, timeout: float | None
    ) -> Watch:
        state = WatchState(span, start_revision, prev_kv, self.endpoints, self._caller.namespace)
        return Watch(self._caller, state, timeout)

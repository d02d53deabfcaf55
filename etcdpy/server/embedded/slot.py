"""`Slot`: the settings, ports and directory of one embedded member, which outlast its restarts.

A free port is found by listening on port 0 and advertising the result, so no other program can take
it in between.
"""

import asyncio
import shutil
import socket
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from typing import Any, Final

from etcdpy.base import errors
from etcdpy.base.go.addresses import join_host_port, split_host_port
from etcdpy.base.go.urls import parse_listen_url
from etcdpy.exceptions import ConfigError
from etcdpy.http.sockets.acceptor import Listener
from etcdpy.http.sockets.listeners import WILDCARDS, shared_address
from etcdpy.server.embedded.instance import Conditions, Instance, Plan, Stage
from etcdpy.server.embedded.readiness import Joining
from etcdpy.server.embedded.settings import Values, make_config
from etcdpy.server.member.member_startup import listen
from etcdpy.server.member.servers import Listeners
from etcdpy.server.settings.config import DISCOVERY_SETTINGS
from etcdpy.server.settings.flags.member import DEFAULT_NAME

_LOOPBACK: Final = "127.0.0.1"
#: The setting that advertises the URLs of each kind of listener.
_ADVERTISED: Final = {
    "listen_client_urls": "advertise_client_urls",
    "listen_peer_urls": "initial_advertise_peer_urls",
}


def make_temporary_directory() -> str:
    """Create a private directory and return its path. Raises: ConfigError."""
    try:
        return tempfile.mkdtemp(prefix="etcdpy-")
    except OSError as error:
        raise ConfigError(f"cannot create a temporary directory; set data_dir: {error}") from None


class Slot:
    """Call `bind` and `launch` for each run, and `release` after the last one has ended."""

    def __init__(self, given: Values) -> None:
        """Raises: ConfigError if the settings are invalid."""
        if given.get("wal_dir") and not given.get("data_dir"):
            raise ConfigError("wal_dir needs data_dir, whose default is a temporary directory")
        self.given = _with_listen_urls(given)
        self.config = make_config(_complete(self.given))  # of the current or last run
        self.values: Values = {}  # `given` with the actual ports and directory, once bound
        self.conditions = Conditions()
        self.instance: Instance | None = None  # until it is released or replaced
        self.has_started = False
        self.is_in_cluster = False  # if true, only the `Cluster` releases this slot
        self._temporary = ""
        self._listeners = Listeners((), ())
        self._addresses: list[tuple[socket.AddressFamily, Any]] = []
        self._sockets = ExitStack()  # listening, or only reserving the ports

    @property
    def is_running(self) -> bool:
        """Whether a member is starting, serving or stopping."""
        instance = self.instance
        return instance is not None and instance.stage < Stage.ENDED

    @property
    def has_peers(self) -> bool:
        """Whether the settings say that the member will connect to others."""
        return self.is_in_cluster or "," in self.config.initial_cluster or bool(self.config.join)

    def bind(self, **values: Any) -> None:
        """Listen on the ports of the last run, or else as `values` and the settings say.

        Raises: ConfigError.
        """
        self._sockets.close()
        values = self.values or (self.given | values)
        if values == self.given and not self.has_started:
            config = self.config  # the constructor has built it from the same settings
        else:
            config = make_config(_complete(values))
        try:
            listeners = self._listeners = listen(config, self._sockets)
        except errors.ConfigError as error:
            self._sockets.close()
            raise ConfigError(str(error)) from None
        sockets = [listener.socket for kind in listeners for listener in kind]
        self._addresses = [
            (sock.family, sock.getsockname()) for sock in sockets if sock.family != socket.AF_UNIX
        ]
        clients = _bound(config.client_urls, listeners.clients)
        # `client_urls` has the URLs of `listen_client_urls`, and then the HTTP-only ones.
        count = len(config.listen_client_urls)
        peers = zip(config.listen_peer_urls, listeners.peers, strict=True)
        self.values = values | {
            "listen_client_urls": clients[:count],
            "listen_client_http_urls": clients[count:],
            "listen_peer_urls": tuple(sorted(_with_port(url, listener) for url, listener in peers)),
            "listen_metrics_urls": _bound(config.listen_metrics_urls, listeners.metrics),
        }
        if not values.get("data_dir"):
            self._temporary = self.values["data_dir"] = make_temporary_directory()

    def launch(self, host_loop: asyncio.AbstractEventLoop | None, joining: Joining) -> None:
        """Start a run on the bound ports. Raises: ConfigError."""
        self.config = make_config(_complete(self.values))
        advertises_free_port = "initial_advertise_peer_urls" not in self.given and any(
            map(_has_free_port, self.given["listen_peer_urls"])
        )
        joining = joining._replace(
            has_free_peer_port=advertises_free_port and not self.is_in_cluster
        )
        plan = Plan(
            self.config, self._listeners, joining, self.conditions, host_loop, self.is_in_cluster
        )
        self.instance = Instance(plan, self._sockets.pop_all())
        self.has_started = True
        self.instance.thread.start()

    def reserve_ports(self) -> None:
        """Keep the system from giving the ports of an ended run to others, without listening."""
        self._sockets.close()
        for family, address in self._addresses:
            with suppress(OSError), ExitStack() as attempt:  # `bind` reports a failure
                reserved = attempt.enter_context(socket.socket(family, socket.SOCK_STREAM))
                reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                reserved.bind(address)
                self._sockets.push(attempt.pop_all())

    def release(self) -> None:
        """Give up the ports, and remove the directory if it is temporary."""
        self._sockets.close()
        self.instance = None
        self.values = {}
        self.conditions = Conditions()
        if self._temporary:
            shutil.rmtree(self._temporary, ignore_errors=True)
            self._temporary = ""


def _with_listen_urls(given: Values) -> Values:
    """Return `given` with default listen URLs: free loopback ports, with TLS if it is set up."""
    defaults = {}
    for name, prefix in (("listen_client_urls", ""), ("listen_peer_urls", "peer_")):
        is_tls = given.get(f"{prefix}cert_file") or given.get(f"{prefix}auto_tls")
        defaults[name] = (f"{'https' if is_tls else 'http'}://{_LOOPBACK}:0",)
        if _ADVERTISED[name] in given and name not in given:
            raise ConfigError(f"{_ADVERTISED[name]} needs {name}, whose default is a free port")
    return defaults | given


def _complete(values: Values) -> Values:
    """Return `values` with the defaults that follow from the listen URLs."""
    defaults: Values = {
        advertised: tuple(sorted(map(_reachable, values[name])))
        for name, advertised in _ADVERTISED.items()
    }
    values = defaults | values
    if not any(map(values.get, DISCOVERY_SETTINGS)):
        name = values.get("name", DEFAULT_NAME)
        urls = values["initial_advertise_peer_urls"]
        if "," in name or "=" in name:  # they separate the members in `initial_cluster`
            raise ConfigError(f'name cannot contain "," or "=", but is {name!r}')
        values.setdefault("initial_cluster", ",".join(f"{name}={url}" for url in urls))
    return values


def _reachable(text: str) -> str:
    """Return a listen URL with the loopback address in place of a wildcard."""
    if text.startswith("unix"):
        return text
    url = parse_listen_url(text)
    host, port = split_host_port(url.host)
    return str(url._replace(host=f"{_LOOPBACK}:{port}")) if host in WILDCARDS else text


def _has_free_port(text: str) -> bool:
    return not text.startswith("unix") and parse_listen_url(text).host.endswith((":0", ":"))


def _with_port(text: str, listener: Listener) -> str:
    """Return a listen URL with the listener's actual port in place of port 0."""
    if not _has_free_port(text):
        return text
    url = parse_listen_url(text)
    host = split_host_port(url.host).host
    port = listener.socket.getsockname()[1]
    return str(url._replace(host=join_host_port(host, port)))


def _bound(urls: Sequence[str], listeners: Sequence[Listener]) -> tuple[str, ...]:
    """Return `urls` with their actual ports. URLs with the same address share a listener."""
    hosts = [(url.startswith("unix"), parse_listen_url(url).host) for url in urls]
    addresses = [(is_unix, host if is_unix else shared_address(host)) for is_unix, host in hosts]
    # There is one listener for each distinct address, in the order of first appearance.
    distinct_addresses = dict.fromkeys(addresses)
    by_address = dict(zip(distinct_addresses, listeners, strict=True))
    return tuple(_with_port(url, by_address[key]) for url, key in zip(urls, addresses, strict=True))

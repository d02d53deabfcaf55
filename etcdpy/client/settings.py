"""Validates the arguments of the clients' constructors."""

import os
import re
from collections.abc import Callable, Iterable
from functools import wraps
from typing import Final, NamedTuple

from etcdpy.base.lazy import ssl
from etcdpy.base.system.paths import is_file
from etcdpy.client.arguments import to_bytes, to_key, to_timeout_s
from etcdpy.client.core.credentials import Credentials
from etcdpy.client.core.options import ChannelOptions, TlsSource
from etcdpy.http.grpc.endpoints import Endpoint
from etcdpy.http.grpc.keepalive import INTERVAL_MIN_S, KeepaliveParams

DEFAULT_ENDPOINT: Final = "http://127.0.0.1:2379"
#: With these pings, a watch leaves a member that hangs after at most 15 seconds.
OPTIONS: Final = ChannelOptions(
    keepalive=KeepaliveParams(INTERVAL_MIN_S, ping_timeout_s=5.0), fails_fast=True, stall_s=1.0
)

_AS_URL: Final = 'pass the address as one URL, such as "http://localhost:2379"'
#: What to write instead of the arguments of other etcd clients.
_REPLACEMENTS: Final = {
    "host": _AS_URL,
    "port": _AS_URL,
    "protocol": _AS_URL,
    "username": "use user=",
    "ca_cert": "use ca_file=",
    "cert_cert": "use cert_file=",
    "cert_key": "use key_file=",
}


class Settings(NamedTuple):
    """What a transport needs. A `timeout_s` of None is no limit."""

    endpoints: tuple[str, ...]
    tls: TlsSource
    credentials: Credentials
    user: str | None
    timeout_s: float | None
    namespace: bytes = b""

    def describe(self, class_name: str, *, is_closed: bool) -> str:
        """Return the repr of a client, which never contains its password."""
        user = "" if self.user is None else f" user={self.user!r}"
        namespace = f" namespace={self.namespace!r}" if self.namespace else ""
        closed = " closed" if is_closed else ""
        return f"<{class_name} {','.join(self.endpoints)}{user}{namespace}{closed}>"


def explains_foreign_arguments[**P](init: Callable[P, None]) -> Callable[P, None]:
    """Make a constructor say what replaces the arguments of python-etcd3 and similar clients."""

    @wraps(init)
    def checked(*args: P.args, **kwargs: P.kwargs) -> None:
        name = type(args[0]).__name__
        if len(args) > 2:  # `self` and the endpoints
            raise TypeError(f"{name}() takes only the endpoints by position; {_AS_URL}")
        for keyword in kwargs:
            if keyword in _REPLACEMENTS:
                raise TypeError(f"{name}() has no argument {keyword!r}; {_REPLACEMENTS[keyword]}")
        init(*args, **kwargs)

    return checked


def make_settings(
    endpoints: object,
    user: str | None,
    password: object,
    tls: TlsSource,
    timeout: object,
    *,
    namespace: object = b"",
) -> Settings:
    """Raises: TypeError or ValueError for an invalid argument."""
    if (user is None) != (password is None):
        raise ValueError("pass both user= and password=, or neither")
    credentials = Credentials()
    if user is not None:
        credentials = Credentials(to_key(user, "user"), to_key(password, "password"))
    texts = tuple(dict.fromkeys(split_endpoints(endpoints)))
    if not texts:
        raise ValueError(f"endpoints must not be empty; {_AS_URL}")
    for text in texts:
        _check_endpoint(text, has_tls=tls is not None)
    return Settings(
        texts, tls, credentials, user, to_timeout_s(timeout, None), to_bytes(namespace, "namespace")
    )


def split_endpoints(endpoints: object) -> list[str]:
    """Return the endpoints in a string or in several. Raises: TypeError, ValueError."""
    items: Iterable[object] = [endpoints]
    if isinstance(endpoints, Iterable) and not isinstance(endpoints, (str, bytes)):
        items = endpoints
    texts: list[str] = []
    for item in items:
        if not isinstance(item, str):
            raise TypeError(f"an endpoint must be a str, not {type(item).__name__}; {_AS_URL}")
        if "@" in item and not item.startswith("unix"):
            # The message omits the endpoint, which may contain a password.
            raise ValueError("an endpoint must not contain credentials; use user= and password=")
        texts += filter(None, map(str.strip, item.split(",")))
    # gRPC and etcdctl also take `unix:PATH`.
    return [re.sub(r"^(unixs?):(?!//)", r"\1://", text) for text in texts]


def _check_endpoint(text: str, *, has_tls: bool) -> None:
    try:
        endpoint = Endpoint.parse(text, has_tls=has_tls)
        if not endpoint.path:
            endpoint.host.encode("idna")  # the lookup would raise UnicodeError, as for "a..b"
    except ValueError:
        endpoint = None
    if endpoint is None or not (endpoint.path or (endpoint.host and endpoint.port)):
        raise ValueError(
            f"invalid endpoint {text!r}; expected http://HOST:PORT, https://HOST:PORT, HOST:PORT"
            " or unix://PATH (etcd's usual port is 2379)"
        )
    _, _, after_scheme = text.rpartition("://")
    _, _, url_path = after_scheme.partition("/")
    if url_path and not endpoint.path:  # `endpoint.path` is the file of a Unix socket
        raise ValueError(f"invalid endpoint {text!r}; remove the path after the port")
    if has_tls and not endpoint.is_tls:
        raise ValueError(
            f"TLS options were given, but the endpoint {text!r} would not be encrypted;"
            " use https://, or remove the options"
        )


def make_tls(
    ca_file: object, cert_file: object, key_file: object, context: object, *, is_blocking: bool
) -> TlsSource:
    """Return the source of TLS contexts, or None without options. Raises: TypeError, ValueError."""
    has_files = (ca_file, cert_file, key_file) != (None, None, None)
    if context is not None:
        if not isinstance(context, ssl.SSLContext):
            raise TypeError(f"ssl_context must be an ssl.SSLContext, not {type(context).__name__}")
        if has_files:
            raise ValueError("pass either ssl_context= or certificate files, not both")
        from etcdpy.client.borrowed_context import borrow  # noqa: PLC0415 - it imports ssl

        return borrow(context)
    if not has_files:
        return None
    if (cert_file is None) != (key_file is None):
        raise ValueError("pass both cert_file= and key_file=, or neither")
    paths = (
        _to_path(cert_file, "cert_file"),
        _to_path(key_file, "key_file"),
        _to_path(ca_file, "ca_file"),
    )
    # These take long to import, and most clients do not need them.
    from etcdpy.http.tls.contexts import ClientTls  # noqa: PLC0415
    from etcdpy.http.tls.settings import TlsError, TlsSettings  # noqa: PLC0415

    tls = ClientTls(TlsSettings(*paths), is_blocking=is_blocking)
    try:
        tls.check()
    except TlsError as error:
        raise ValueError(
            f"cannot use the TLS files, which must be in PEM format: {error}"
        ) from None
    return tls.context


def to_interval_s(interval: object) -> float | None:
    """Return `auto_sync_interval` in seconds, or None. Raises: TypeError, ValueError."""
    if interval is None:
        return None
    if isinstance(interval, bool) or not isinstance(interval, (int, float)):
        raise TypeError(f"auto_sync_interval must be a number of seconds or None, not {interval!r}")
    if not interval > 0:  # also rejects NaN
        raise ValueError(f"auto_sync_interval must be positive or None, not {interval!r}")
    return interval


def _to_path(value: object, name: str) -> str:
    if value is None:
        return ""
    if not isinstance(value, (str, os.PathLike)):
        raise TypeError(f"{name} must be the path of a PEM file, not {type(value).__name__}")
    path = os.fsdecode(value)
    if "-----BEGIN" in path:
        # The message omits the value, which may be a private key.
        raise ValueError(f"{name} must be the path of a PEM file, not its content")
    if not is_file(path):
        raise ValueError(f"{name} must be the path of a PEM file, but {path!r} is not a file")
    # The file is read again later, from any directory. Symlinks stay, because they may be swapped.
    return path if os.path.isabs(path) else os.path.join(os.getcwd(), path)

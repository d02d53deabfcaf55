"""The flags of `etcdpy import` that apply to a running cluster."""

import getpass
import os
import posixpath
from collections.abc import Mapping
from typing import Any, Final

from etcdpy.base.go.durations import parse_duration_s
from etcdpy.base.variables import read_client_password
from etcdpy.cli.common.flags import Flag
from etcdpy.cli.importing.follow.access import Access
from etcdpy.cli.importing.follow.migration import Options
from etcdpy.cli.importing.follow.v2_copy import V2Options
from etcdpy.client.saved_login import find_exposure, settings_in
from etcdpy.http.grpc.endpoints import Endpoint
from etcdpy.http.tls.settings import TlsSettings
from etcdpy.server.settings.sources import UsageError

_SCHEMES: Final = ("http://", "https://", "unix://", "unixs://")
_QUIET_DEFAULT_S: Final = 1.0


def _parse_hidden_path(text: str) -> tuple[bytes]:
    path = posixpath.normpath(b"/" + os.fsencode(text).lstrip(b"/"))
    if b"/_" not in path:
        raise ValueError("no name in this path begins with _, so it is copied anyway")
    return (path,)


def _parse_period_s(text: str) -> float:
    period_s = parse_duration_s(text)
    if period_s < 0:
        raise ValueError("it must not be negative")
    return period_s


FLAGS: Final = (
    Flag(
        "follow",
        False,
        "Keep copying a running cluster's writes until you switch with Enter or SIGUSR1. Without"
        " this flag, the cluster's writers must be stopped.",
    ),
    Flag(
        "quiet-period",
        _QUIET_DEFAULT_S,
        "For how long a running cluster must have no writes before the import ends (default 1s).",
        parser=_parse_period_s,
        value_name="DURATION",
    ),
    Flag(
        "user",
        None,
        "A user of the running cluster that has the root role. A missing password is read from"
        " ETCDCTL_PASSWORD or the terminal.",
        value_name="NAME[:PASSWORD]",
        may_be_empty=True,
    ),
    Flag(
        "password",
        None,
        "The password of --user, whose name may then contain a colon.",
        value_name="PASSWORD",
        may_be_empty=True,
    ),
    Flag(
        "cacert",
        None,
        "The CA certificates that verify the running cluster.",
        value_name="FILE",
        may_be_empty=True,
    ),
    Flag(
        "cert",
        None,
        "The client certificate for the running cluster.",
        value_name="FILE",
        may_be_empty=True,
    ),
    Flag("key", None, "The key of the client certificate.", value_name="FILE", may_be_empty=True),
    Flag("insecure-skip-tls-verify", False, "Accept any certificate from the running cluster."),
    Flag(
        "v2-hidden-path",
        (),
        "A hidden v2 key or directory to copy from a running etcd, such as /app/_state. Listings"
        " omit names that begin with _, so only those of well-known programs are copied without"
        " this flag. Can be repeated.",
        parser=_parse_hidden_path,
        value_name="PATH",
    ),
    Flag(
        "without-other-hidden-keys",
        False,
        "Import a running etcd although it may have hidden v2 keys that --v2-hidden-path does not"
        " name. They are left out, except for those of well-known programs.",
    ),
    Flag(
        "v2-user",
        None,
        "The v2 user of the running cluster, if it is not --user.",
        value_name="NAME[:PASSWORD]",
        may_be_empty=True,
    ),
    Flag(
        "without-v2-users",
        False,
        "Import a running etcd without its v2 users and roles, because the passwords cannot be"
        " read. The new member has v2 authentication disabled.",
    ),
    Flag("without-v2", False, "Do not copy the v2 keys and users of a running cluster."),
)


def is_url(source: str) -> bool:
    """Return whether the argument names a running cluster."""
    return "://" in source


def reject_flags(values: Mapping[str, Any]) -> None:
    """Raise UsageError if a flag is set that needs a running cluster."""
    for flag in FLAGS:
        if values[flag.name] and values[flag.name] != flag.default:
            raise UsageError(
                f"--{flag.name} needs the URL of a running cluster, such as http://host:2379"
            )


def read_options(source: str, values: Mapping[str, Any], environ: Mapping[str, str]) -> Options:
    """Return the options, and prompt for missing passwords. Raises: UsageError.

    As in etcdctl, the connection's flags default to their `ETCDCTL_*` variables.
    """

    def value_of(name: str) -> str:
        return str(values[name] or environ.get(f"ETCDCTL_{name.upper()}", ""))

    endpoints = tuple(dict.fromkeys(source.split(",")))
    for text in endpoints:
        try:
            if not text.startswith(_SCHEMES):
                raise ValueError("it must begin with http:// or https://")
            Endpoint.parse(text)
        except ValueError as error:
            raise UsageError(f'invalid source URL "{text}": {error}') from None
    tls = TlsSettings(
        value_of("cert"),
        value_of("key"),
        value_of("cacert"),
        is_self_signed=values["insecure-skip-tls-verify"],
    )
    user = value_of("user")
    is_saved = user and not values["user"]
    if is_saved and (exposure := find_exposure(settings_in(environ), endpoints)):
        raise UsageError(f"{exposure}; use https://, pass --user, or unset ETCDCTL_USER")
    password = values["password"] or ""
    if not password and ":" not in user:
        password = read_client_password(environ)
    login = _read_login("user", user, password)
    v2_login = _read_login("v2-user", values["v2-user"], "") if values["v2-user"] else login
    v2 = V2Options(
        hidden_paths=values["v2-hidden-path"],
        is_skipped=values["without-v2"],
        drops_users=values["without-v2-users"],
        drops_hidden_keys=values["without-other-hidden-keys"],
    )
    access = Access(endpoints, tls, login, v2_login)
    return Options(access, v2, values["follow"], values["quiet-period"])


def _read_login(flag: str, user: str, password: str) -> tuple[bytes, bytes]:
    if user and not password:
        user, colon, password = user.partition(":")
        if not colon and not os.isatty(0):
            raise UsageError(f"--{flag} {user} needs a password, as in --{flag} {user}:PASSWORD")
        if not colon:
            try:
                password = getpass.getpass(f"Password of {user}: ")
            except EOFError:
                raise UsageError(f"--{flag} {user} needs a password") from None
    return os.fsencode(user), os.fsencode(password)

"""Stops a member that would ignore a setting.

**The member exits if a setting is given and would change the member, but is ignored.** `check` is
that rule. A source of settings only lists what it does not use: `find_in_flags` and
`find_in_variables` do so here, and `yaml_file` does so for the file.

A setting that is also given properly changes nothing. So a script may have variables of its own,
such as ETCD_DATADIR or ETCD_CA_FILE, and pass them on as flags.
"""

import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from etcdpy.base.errors import ConfigError
from etcdpy.base.go.urls import TLS_SCHEMES
from etcdpy.base.variables import strip_value
from etcdpy.server.settings.config import FIELDS
from etcdpy.server.settings.definitions import BOOLEAN, SWITCH_WORDS, Setting, flag_to_env
from etcdpy.server.settings.flags.member import DEFAULT_NAME
from etcdpy.server.settings.flags.tokens import ROOT_PASSWORD
from etcdpy.server.settings.sources import VALUE_TYPES
from etcdpy.server.settings.typos import (
    CONFIG_FILE,
    FORMER_NAMES,
    PASSWORD,
    find_meant,
    is_protection,
)

#: The settings of a member, by field name.
Used = Mapping[str, Any]

MISSPELT: Final = "is not a setting, so the member would run without it"
RENAMED: Final = "is the former name of a setting, so the member would run without it"
_BESIDE_FILE: Final = "has no effect beside a configuration file"

_BY_FLAG: Final = {row.flag: row for row in FIELDS}
_BY_VARIABLE: Final = {flag_to_env(row.flag): row for row in FIELDS}
_BY_FORMER_VARIABLE: Final = {flag_to_env(name): row for name, row in FORMER_NAMES.items()}
_KNOWN_VARIABLES: Final = {*map(flag_to_env, VALUE_TYPES), ROOT_PASSWORD}
#: The name of a variable, with the usual mistakes in its prefix.
_VARIABLE: Final = re.compile(r"(?:ETCD|ETCDPY|ECTD|ETDC|ETC)_(.+)", re.IGNORECASE)
#: Scripts keep a client's certificate in variables like these, such as flannel's ETCD_CERTFILE.
#: They stop nothing, because a member with an `https://` URL fails without its certificate anyway.
_LIKE_CLIENT_FILES: Final = ("cert-file", "key-file", "client-cert-file", "client-key-file")
#: Scripts have variables named after these settings, which mean nothing without another one.
_DEPENDS_ON: Final = {"backup_retention": "backup_url", "cluster_size": "join"}
#: For each switch, the CA file that requires certificates even without it.
_IMPLIED_BY: Final = {
    "client_cert_auth": "trusted_ca_file",
    "peer_client_cert_auth": "peer_trusted_ca_file",
}
#: For each CA file, the URLs that it guards.
_GUARDED_URLS: Final = {
    "trusted_ca_file": ("listen_client_urls", "listen_client_http_urls"),
    "peer_trusted_ca_file": ("listen_peer_urls",),
}


class IgnoredSettingError(ConfigError):
    """The member would run without a setting that it was given."""


class Ignored(NamedTuple):
    """A flag, variable or key that the member does not use."""

    name: str  # as the error shows it
    settings: Sequence[Setting]  # what it can stand for, with the likeliest first
    value: object  # for the first of `settings`; None if it is no value of that setting
    problem: str
    correction: str  # how to make it take effect
    removal: str  # how to do without it
    replaces: bool = False  # whether it is meant to replace a value that is given properly


def check(ignored: Iterable[Ignored], used: Used) -> None:
    """Raise IgnoredSettingError for the first of `ignored` that would change the member."""
    for given in ignored:
        if _would_change(given, used):
            raise IgnoredSettingError(f"{given.name} {given.problem}; {_find_remedy(given, used)}")


def _would_change(given: Ignored, used: Used) -> bool:
    setting = given.settings[0]
    if given.value in (None, "", ()):
        return False
    if given.replaces:
        return bool(given.value != used.get(setting.name, setting.default))
    if any(_is_given(row, used) for row in given.settings):
        return False
    return bool(given.value != setting.default)


def _is_given(row: Setting, used: Used) -> bool:
    """Return whether `used` has a setting. A protection counts only if it is on."""
    if row is CONFIG_FILE:  # `used` does not show it, but beside a file `_is_wanted` drops it
        return False
    if not is_protection(row):
        return used.get(row.name, "") not in ("", ())
    if used.get(row.name):
        return True
    if row.name in _IMPLIED_BY:
        ca_field = _IMPLIED_BY[row.name]
        return bool(used.get(ca_field)) and _has_tls(ca_field, used)
    return row.name == PASSWORD.name and "root_password_variable" in used


def _has_tls(ca_field: str, used: Used) -> bool:
    """Return whether any of the URLs that a CA file would guard has TLS."""
    urls = (url for field in _GUARDED_URLS[ca_field] for url in used.get(field, ()))
    return any(url.partition("://")[0] in TLS_SCHEMES for url in urls)


def _find_remedy(given: Ignored, used: Used) -> str:
    """Return the remedies that are safe.

    Either one can start the member on an empty directory, if the setting locates its data.
    """
    setting = given.settings[0]
    if not _locates_data(setting, used):
        return f"{given.correction}, or {given.removal}"
    directory = used.get("data_dir") or f"{used.get('name') or DEFAULT_NAME}.etcd"
    if not _may_have_data(directory):
        return given.correction
    return (
        f"the member has its data in {os.path.abspath(directory)}, so {given.removal}."
        f" To use {setting.flag} instead, first move the data to where it would then belong"
    )


def _locates_data(row: Setting, used: Used) -> bool:
    if row.flag == "name":
        return not used.get("data_dir")
    return row.flag in ("data-dir", "wal-dir", CONFIG_FILE.flag)


def _may_have_data(directory: str) -> bool:
    try:
        return any(name != "lost+found" for name in os.listdir(directory))
    except OSError as error:
        return not isinstance(error, FileNotFoundError)


# What the sources share


def try_value(read: Callable[[Setting], object], row: Setting) -> object:
    """Return what `read` makes of a value for a setting, or None if it raises ValueError.

    The name then only resembles the setting, as a script's ETCD_CLIENT_CERT_PATH does a switch.
    """
    try:
        return read(row)
    except ValueError:
        return None


def had_effect(row: Setting, used: Used) -> bool:
    """Return whether etcd used a setting under its former name. A CA file also needed TLS."""
    return row.name not in _GUARDED_URLS or _has_tls(row.name, used)


def is_essential(row: Setting) -> bool:
    """Return whether a setting counts even where etcd's precedence would override it.

    Real units rely on that precedence for etcd's own settings, but none needs an open member.
    """
    return row.is_own or is_protection(row)


def has_default(row: Setting, used: Used) -> bool:
    """Return whether the file repeats a default, as a copy of config.example.yml does.

    That is no choice. For a protection, `check` knows so already.
    """
    return not is_protection(row) and used.get(row.name) == row.default


# Flags and variables


def find_in_flags(flags: Mapping[str, str], path: str, used: Used) -> Iterator[Ignored]:
    """Yield the flags that are not used. `path` is that of the configuration file, or empty."""
    for flag, text in flags.items():
        name = f"--{flag}"
        row = FORMER_NAMES.get(flag) or _BY_FLAG.get(flag)
        if row is None or not _is_wanted(row, path):
            continue
        if flag in FORMER_NAMES:
            yield Ignored(name, [row], text, RENAMED, f"rename it to --{row.flag}", "remove it")
        elif path:
            yield _beside_file(name, row, text, path, used)


def find_in_variables(environ: Mapping[str, str], path: str, used: Used) -> Iterator[Ignored]:
    """Yield the variables that are not used. `path` is that of the configuration file, or empty."""
    for name in environ:
        text = strip_value(environ[name])
        if name in _BY_FORMER_VARIABLE:
            given = _find_renamed(name, text, used)
        elif name not in _KNOWN_VARIABLES:
            given = _find_misspelt(name, text)
        elif path and name in _BY_VARIABLE and _can_apply(_BY_VARIABLE[name], used):
            given = _beside_file(name, _BY_VARIABLE[name], text, path, used)
        else:
            given = None
        if given is not None and _is_wanted(given.settings[0], path):
            yield given


def _find_renamed(name: str, text: str, used: Used) -> Ignored | None:
    row = _BY_FORMER_VARIABLE[name]
    # ETCD_CONFIG also holds a script's directory or flags, or another program's `disabled`.
    is_scripts_own = not os.path.isfile(text) if row is CONFIG_FILE else os.path.isdir(text)
    if is_scripts_own or not had_effect(row, used):
        return None
    return _misnamed_variable(name, [row], text, RENAMED)


def _find_misspelt(name: str, text: str) -> Ignored | None:
    match = _VARIABLE.fullmatch(name)
    meant = find_meant(match[1]) if match else []
    if not meant or meant[0].flag in _LIKE_CLIENT_FILES:
        return None
    return _misnamed_variable(name, meant, text, MISSPELT)


def _can_apply(row: Setting, used: Used) -> bool:
    return row.name not in _DEPENDS_ON or bool(used.get(_DEPENDS_ON[row.name]))


def _is_wanted(row: Setting, path: str) -> bool:
    """Return whether the user counts on a flag or variable, even beside the file at `path`."""
    return not path or is_essential(row)


def _misnamed_variable(name: str, meant: Sequence[Setting], text: str, problem: str) -> Ignored:
    value = try_value(partial(_parse_loosely, text), meant[0])
    correction = f"rename it to {flag_to_env(meant[0].flag)}"
    return Ignored(name, meant, value, problem, correction, "unset it")


def _beside_file(name: str, row: Setting, text: str, path: str, used: Used) -> Ignored:
    try:
        value = _parse_loosely(text, row)
    except ValueError:  # the name is right, so even an invalid value asks for the setting
        value = text
    outer, _, inner = row.key.rpartition(".")
    key = f'"{inner}" under {outer}' if outer else f'"{inner}"'
    # A password file would take precedence over ETCD_ROOT_PASSWORD.
    is_only_password_file = row.name == PASSWORD.name and not used.get(row.name)
    replaces = has_default(row, used) or is_only_password_file
    correction = f"set {key} in {path}"
    return Ignored(name, [row], value, _BESIDE_FILE, correction, f"remove {name}", replaces)


def _parse_loosely(text: str, row: Setting) -> object:
    """Return what a script means by a variable's value. Raises: ValueError."""
    if row.value_type is BOOLEAN:
        text = SWITCH_WORDS.get(text.lower(), text)
    return row.parse(text) if text else ""

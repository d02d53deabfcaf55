"""Judges an unknown name, whether it is a flag, a variable or a key of the YAML file.

**The member exits if the name is evidently a setting that is not given otherwise, and its value
would change that setting.** `find_ignored` is that rule. Scripts have many similar variables of
their own, such as ETCD_DATADIR, but they pass them on as flags, so those stop nothing.

The command line and `etcdpy init`'s shared file belong to etcdpy alone. They reject every unknown
name of a setting, and use `find_meant` only for the remedy.
"""

import os
import re
from collections.abc import Callable, Iterable, Mapping
from functools import cache
from typing import Any, Final

from etcdpy.base.go.urls import TLS_SCHEMES
from etcdpy.server.settings.config import FIELDS
from etcdpy.server.settings.definitions import Setting
from etcdpy.server.settings.renamed import SETTINGS

_BY_FLAG: Final = {row.flag: row for row in FIELDS}
#: The settings that keep strangers out, by flag. A member does not start if it would ignore one.
PROTECTIONS: Final = {
    row.flag: row
    for row in FIELDS
    if row.flag == "root-password-file"
    or row.flag.endswith(
        ("client-cert-auth", "trusted-ca-file", "crl-file", "allowed-cn", "allowed-hostname")
    )
}
#: For each switch, the CA file that requires certificates even without it, and its port's URLs.
_IMPLIED_BY: Final = {
    "client_cert_auth": ("trusted_ca_file", "listen_client_urls"),
    "peer_client_cert_auth": ("peer_trusted_ca_file", "listen_peer_urls"),
}
_PASSWORD_FILE: Final = PROTECTIONS["root-password-file"]
#: These two are no fields, and have no key in the YAML file. They borrow the parser of a text.
PASSWORD: Final = _PASSWORD_FILE._replace(flag="root-password", key="")
CONFIG_FILE: Final = _PASSWORD_FILE._replace(flag="config-file", key="")
#: A protection's name may differ by more than one letter, if it is this similar.
_PROTECTION_SIMILARITY_MIN: Final = 0.9
#: The endings of scripts' own variables that are as similar to `crl-file` as a misspelling is.
_NO_MISSPELLINGS: Final = ("csrfile", "urlfile")
_SEPARATORS: Final = str.maketrans("", "", "_-. ")


def find_ignored(
    spellings: Iterable[str], read: Callable[[Setting], object], used: Mapping[str, Any]
) -> Setting | None:
    """Return the setting that the member lacks because of an unknown name, if there is one.

    The first of the name's `spellings` that resembles a setting counts. `read` parses the name's
    value for that setting, or raises ValueError. `used` has the member's settings, by field name.
    """
    candidates = next(filter(None, map(find_meant, spellings)), [])
    if not candidates or any(_is_given(row, used) for row in candidates):
        return None
    meant = candidates[0]
    try:
        value = read(meant)
    except ValueError:  # as for a script's ETCD_CLIENT_CERT_PATH, which resembles a switch
        return None
    return None if value in (meant.default, "", ()) else meant


def find_meant(name: str) -> list[Setting]:
    """Return the settings with an effect that `name` evidently stands for; usually one or none."""
    from difflib import get_close_matches  # noqa: PLC0415 - only for an unknown name

    plain = _plain(name)
    by_name = _by_plain_name()
    if plain.endswith(_NO_MISSPELLINGS):
        return []
    names = [plain] if plain in by_name else [known for known in by_name if is_near(plain, known)]
    if not names:
        protections = [_plain(flag) for flag in (*PROTECTIONS, PASSWORD.flag)]
        names = get_close_matches(plain, protections, 1, _PROTECTION_SIMILARITY_MIN)
    fields = {row.name for row in FIELDS}
    return [by_name[known] for known in names if by_name[known].name in fields]


def is_near(name: str, known: str) -> bool:
    """Return whether at most one letter of `known` is missing, extra, wrong or swapped in `name`.

    Case and separators do not count. Another digit is no typo, as in ETCD_NAME2 or ETCD_ENABLE_V3.
    """
    name = _plain(name)
    known = _plain(known)
    if abs(len(name) - len(known)) > 1 or re.sub(r"\D", "", name) != re.sub(r"\D", "", known):
        return False
    while name and name[:1] == known[:1]:
        name = name[1:]
        known = known[1:]
    swapped = name[1:2] + name[:1] + name[2:]
    return known in (name[1:], swapped) or known[1:] in (name, name[1:])


def explain(meant: Setting, used: Mapping[str, Any], correction: str, removal: str) -> str:
    """Return the error that follows an ignored name, with the remedies that are safe.

    Either remedy can start the member on an empty directory, if the setting locates its data.
    """
    problem = "is not a setting, so the member would run without it"
    if not _locates_data(meant, used):
        return f"{problem}; {correction}, or {removal}"
    directory = used.get("data_dir") or f"{used.get('name') or _BY_FLAG['name'].default}.etcd"
    if _may_have_data(directory):
        return (
            f"{problem}; the member has its data in {os.path.abspath(directory)}, so {removal}."
            f" To use {meant.flag} instead, first move the data to where it would then belong"
        )
    return f"{problem}; {correction}"


def is_protection(row: Setting) -> bool:
    """Return whether a setting keeps strangers out."""
    return row.flag in PROTECTIONS or row is PASSWORD


def has_protection(used: Mapping[str, Any], row: Setting) -> bool:
    """Return whether the `used` settings, by field name, keep out whom `row` would keep out."""
    if used.get(row.name):
        return True
    if row.name not in _IMPLIED_BY:
        return False
    ca_field, urls_field = _IMPLIED_BY[row.name]
    has_tls = any(url.partition("://")[0] in TLS_SCHEMES for url in used.get(urls_field, ()))
    return has_tls and bool(used.get(ca_field))


def _is_given(row: Setting, used: Mapping[str, Any]) -> bool:
    if row is CONFIG_FILE:  # `used` does not show it, so the caller must know
        return False
    if not is_protection(row):
        return used.get(row.name, "") not in ("", ())
    has_password = row.name == _PASSWORD_FILE.name and "root_password_variable" in used
    return has_password or has_protection(used, row)


def _locates_data(row: Setting, used: Mapping[str, Any]) -> bool:
    if row.flag == "name":
        return not used.get("data_dir")
    return row.flag in ("data-dir", "wal-dir", CONFIG_FILE.flag)


def _may_have_data(directory: str) -> bool:
    try:
        return any(name != "lost+found" for name in os.listdir(directory))
    except OSError as error:
        return not isinstance(error, FileNotFoundError)


@cache
def _by_plain_name() -> Mapping[str, Setting]:
    """Return all settings, by the plain forms of their flags and keys."""
    rows = [PASSWORD, CONFIG_FILE, *SETTINGS.values()]
    return {_plain(name): row for row in rows for name in (row.key, row.flag) if name}


def _plain(name: str) -> str:
    return name.lower().translate(_SEPARATORS)

"""Finds the setting that a misspelt or former name stands for, in any source of settings.

`ignored_settings` decides whether such a name stops the member. The command line and
`etcdpy init`'s shared file belong to etcdpy alone. They reject every unknown name of a setting, and
use this module only for the remedy.
"""

import re
from collections.abc import Mapping
from functools import cache
from typing import Final

from etcdpy.server.settings.config import FIELDS
from etcdpy.server.settings.definitions import Setting
from etcdpy.server.settings.renamed import SETTINGS

#: The settings that keep strangers out, by flag. A member does not start if it would ignore one.
PROTECTIONS: Final = {
    row.flag: row
    for row in FIELDS
    if row.flag == "root-password-file"
    or row.flag.endswith(
        ("client-cert-auth", "trusted-ca-file", "crl-file", "allowed-cn", "allowed-hostname")
    )
}
_PASSWORD_FILE: Final = PROTECTIONS["root-password-file"]
#: These two are no fields, and have no key in the YAML file. They borrow the parser of a text.
PASSWORD: Final = _PASSWORD_FILE._replace(flag="root-password", key="")
CONFIG_FILE: Final = _PASSWORD_FILE._replace(
    flag="config-file", key="", former_flag="config", is_own=False
)
#: The settings that an older etcd had under another name, by that name.
FORMER_NAMES: Final = {row.former_flag: row for row in (*FIELDS, CONFIG_FILE) if row.former_flag}
#: A protection's name may differ by more than one letter, if it is this similar.
_PROTECTION_SIMILARITY_MIN: Final = 0.9
#: The endings of scripts' own variables that are as similar to `crl-file` as a misspelling is.
_NO_MISSPELLINGS: Final = ("csrfile", "urlfile")
_SEPARATORS: Final = str.maketrans("", "", "_-. ")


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


def is_protection(row: Setting) -> bool:
    """Return whether a setting keeps strangers out."""
    return row.flag in PROTECTIONS or row is PASSWORD


@cache
def _by_plain_name() -> Mapping[str, Setting]:
    """Return all settings, by the plain forms of their flags and keys."""
    rows = [PASSWORD, CONFIG_FILE, *SETTINGS.values()]
    return {_plain(name): row for row in rows for name in (row.key, row.flag) if name}


def _plain(name: str) -> str:
    return name.lower().translate(_SEPARATORS)

"""The command line as `/debug/vars` shows it to clients, which need no credentials for that.

Text can name users, hosts, buckets and tokens, so it is masked unless its flag is listed here. A
new flag is therefore private by default.
"""

from collections.abc import Sequence
from typing import Final

from etcdpy.base.variables import MASK
from etcdpy.server.settings.config import FIELDS
from etcdpy.server.settings.sources import VALUE_TYPES

#: `/v2/members` and `/version` show these anyway.
_PUBLIC_TEXTS: Final = ("name", "reported-version")
_PUBLIC_TYPES: Final = ("number", "boolean", "duration")
_PUBLIC: Final = frozenset(
    row.flag for row in FIELDS if row.flag in _PUBLIC_TEXTS or row.value_type.name in _PUBLIC_TYPES
)


def public_command_line(words: Sequence[str]) -> list[str]:
    """Return a member's command line with only the values that any client may see."""
    shown: list[str] = []
    pending = ""  # the flag whose value is the next word
    for word in words:
        name, equals, _ = word.partition("=")
        flag = name.lstrip("-")
        if pending:
            shown.append(word if pending in _PUBLIC else MASK)
            pending = ""
        elif equals and flag not in _PUBLIC:
            shown.append(f"{name}={MASK}")
        else:
            shown.append(word)
            is_flag = word.startswith("-") and not equals and flag in VALUE_TYPES
            if is_flag and VALUE_TYPES[flag].yaml_type != "bool":
                pending = flag
    return shown

"""Guards against keys with too many levels, in a file to import and in a listing.

A member refuses to write a key of more than `LEVELS_MAX` levels, but its data can hold one. Each
level repeats the path above it, so one key of 50,000 levels makes a listing of 2.5 GB.
"""

import sys
from collections.abc import Iterable
from io import BytesIO
from typing import Any, Final

from etcdpy.cli.etcdctl.errors import CtlError
from etcdpy.cli.etcdctl.output.terminal import printable
from etcdpy.tree.paths import LEVELS_MAX

#: A listing is read up to this many levels, which take 1 MB for one key with short names.
LISTED_LEVELS_MAX: Final = 1000
#: Parsing a listing and printing it as JSON take up to four calls for each level.
_RECURSION_LIMIT: Final = 5 * LISTED_LEVELS_MAX
#: Python's default limit is enough for this many levels.
_SHALLOW_LEVELS_MAX: Final = 200
#: How much of the deep key the error shows.
_SHOWN_BYTES_MAX: Final = 60

# No name or value can contain these, because a quote in a JSON string is escaped.
_KEY_START: Final = b'{"key":"'
_CHILDREN_START: Final = b'"nodes":['
_CHILDREN_END: Final = b'}],"'


def check_levels(keys: Iterable[bytes]) -> None:
    """Refuse an import that a member would stop halfway. Raises: CtlError."""
    for key in keys:
        if key.rstrip(b"/").count(b"/") > LEVELS_MAX:
            raise CtlError(
                f"the key {printable(key[:_SHOWN_BYTES_MAX])}... has more than {LEVELS_MAX} levels:"
                " use fewer slashes in its name. Nothing was imported"
            )


class ListingBuffer(BytesIO):
    """The file to which a client writes a listing. It gives up on one that is too deep."""

    def writelines(self, pieces: Iterable[Any], /) -> None:
        """Write a whole body, and leave room on the stack to parse it. Raises: CtlError."""
        levels = 0
        tail = b""  # the end of the previous pieces, in which a mark can begin
        for piece in pieces:
            self.write(piece)
            text = tail + piece
            opened_count = text.count(_CHILDREN_START)
            if levels + opened_count > _SHALLOW_LEVELS_MAX:
                sys.setrecursionlimit(max(sys.getrecursionlimit(), _RECURSION_LIMIT))
            levels += opened_count - text.count(_CHILDREN_END)
            levels -= tail.count(_CHILDREN_START) - tail.count(_CHILDREN_END)  # counted before
            if levels > LISTED_LEVELS_MAX:
                raise _too_deep_error(self.getvalue())
            tail = text[-len(_CHILDREN_START) :]


def _too_deep_error(body: bytes) -> CtlError:
    """Return the error for the start of a listing, which names the last open directory."""
    start = body.rfind(_KEY_START, 0, body.rfind(_CHILDREN_START)) + len(_KEY_START)
    key = printable(body[start : start + _SHOWN_BYTES_MAX])
    return CtlError(
        f"cannot read the listing, because the key {key}... has far more than {LEVELS_MAX} levels."
        " Delete it with `etcdctl rm -r` on a directory above it, or read other directories"
    )

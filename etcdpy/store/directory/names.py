"""The whole names of the files in a store's log, snapshot and version directories.

A suffix is not enough to recognize a file. Copies, sync tools and file servers add names such as
`._X.segment`, `X (1).segment` and `.snapshot`, which must never be read, moved or removed.
"""

import re
from typing import Final

_NUMBER: Final = "([0-9a-f]{16})"
_PAIR: Final = f"{_NUMBER}-{_NUMBER}"

SEGMENT: Final = re.compile(rf"{_PAIR}\.segment")
UNFINISHED_SEGMENT: Final = re.compile(rf"{_PAIR}\.segment\.tmp")
#: Everything that belongs to a log, apart from the lock and the reserve.
LOG_FILE: Final = re.compile(rf"{_PAIR}\.segment(\.tmp|\.broken)?|log\.end")

#: The groups are the term, the index and the suffix.
SNAPSHOT: Final = re.compile(rf"{_PAIR}(\.snapshot|\.received)")
#: The first release appended `.tmp` to the final name.
UNFINISHED_SNAPSHOT: Final = re.compile(rf"({SNAPSHOT.pattern}|(taken|received)\.snapshot)\.tmp")
SNAPSHOT_FILE: Final = re.compile(rf"{SNAPSHOT.pattern}(\.broken)?|{UNFINISHED_SNAPSHOT.pattern}")

#: The group is the file's number.
VERSION_FILE: Final = re.compile(rf"{_NUMBER}\.(?:versions|index)")
#: A point-in-time restore downloads a checkpoint's snapshot into the version directory.
CHECKPOINT_NAME: Final = "checkpoint.tmp"

#: In the data directory itself; see `recover_files`. The groups are the token and the suffix.
RECOVER_FILE: Final = re.compile(rf"recover\.{_NUMBER}\.(survey|confirm|reply|reply\.tmp)")


def exactly(name: str) -> re.Pattern[str]:
    """Return the pattern for one name."""
    return re.compile(re.escape(name))


def is_housekeeping(name: str) -> bool:
    """Return whether a file system or a file manager creates this name in an empty directory."""
    return name.startswith(".") or name in ("lost+found", "@eaDir", "Thumbs.db", "desktop.ini")

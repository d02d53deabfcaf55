"""Which files make a directory an etcd's.

Only files do: a folder with one of etcd's names may be a mount point, may come with an image, or
may be where `--wal-dir` puts our own log, and what a first start accepts each later one must.
Nothing here changes anything, and what this user may not look into is taken for empty: we would not
touch it either.
Source: spec/v2/cluster.md sections 5 and 9.
"""

import re
from os.path import join

from etcdpy.store.files import Files, refused

_LOG_FILE = re.compile(r"[0-9a-f]{16}-[0-9a-f]{16}\.wal")
_SNAPSHOT_FILE = re.compile(r"[0-9a-f]{16}-[0-9a-f]{16}\.snap|db")
#: By folder; the last two are of etcd 2.0, which had no `member`.
_MEMBER_FILES = {
    "member/snap": _SNAPSHOT_FILE,
    "member/wal": _LOG_FILE,
    "snap": _SNAPSHOT_FILE,
    "wal": _LOG_FILE,
}
#: A proxy of etcdpy keeps it as one of etcd does.
PROXY_FILE = "proxy/cluster"


def find_member_file(files: Files, path: str) -> str:
    """Return the name below `path` of a file that a member of etcd has made, "" if there is none.

    Raises: FatalError if the disk refused.
    """
    for folder, pattern in _MEMBER_FILES.items():
        if found := _find(files, join(path, folder), pattern):
            return join(folder, found)
    return ""


def find_log_file(files: Files, path: str) -> str:
    """Return the name of a file of an etcd's log in `path`, "" if there is none.

    Raises: FatalError if the disk refused.
    """
    return _find(files, path, _LOG_FILE)


def is_proxy_dir(files: Files, path: str) -> bool:
    """Tell whether the data directory at `path` is a proxy's."""
    return _is_file(files, join(path, PROXY_FILE))


def _find(files: Files, folder: str, pattern: re.Pattern[str]) -> str:
    try:
        names = files.list_names(folder)
    except (FileNotFoundError, NotADirectoryError, PermissionError):
        return ""
    except OSError as error:
        raise refused("read", folder, error) from error
    matching = (name for name in names if pattern.fullmatch(name))
    return next((name for name in matching if _is_file(files, join(folder, name))), "")


def _is_file(files: Files, path: str) -> bool:
    """Tell whether there is a file at `path`: an operation of `Files` says it in passing."""
    try:
        files.list_names(path)
    except NotADirectoryError:
        return True
    except OSError:
        pass
    return False

"""Whether a process is a member or a proxy: what its directory was used for, then its settings.

It is decided before anything is opened, and once for all: a directory that holds the files of one
of the two is never made the other.  Folders say nothing: they may be mount points, or the log's.
Source: spec/v2/cluster.md section 9; the real etcd on the directories of both.
"""

import logging

from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.base.logs import NOTICE
from etcdpy.settings.config import Config
from etcdpy.settings.flags.proxy import OFF
from etcdpy.store.datadir import FORMAT_NAME
from etcdpy.store.etcd_files import find_member_file, is_proxy_dir
from etcdpy.store.files import OsFiles

log = logging.getLogger("etcdpy.etcdmain")

#: The part of a data directory that is a proxy's.
PROXY_NAME = "proxy"


def should_run_as_proxy(config: Config) -> bool:
    """Tell whether to start a proxy, and no member.

    Raises: ConfigError for a directory that can't be read; FatalError for one that is both.
    """
    files, path = OsFiles(), config.data_dir
    try:
        names = files.list_names(path)
    except FileNotFoundError:
        names = []
    except OSError as error:
        raise ConfigError(f"error listing data dir: {path}") from error
    is_member = FORMAT_NAME in names or bool(find_member_file(files, path))
    is_proxy = is_proxy_dir(files, path)
    if is_member and is_proxy:
        raise FatalError("invalid datadir. Both member and proxy directories exist.")
    if is_proxy:
        log.log(
            NOTICE, "the server is already initialized as proxy before, starting as etcd proxy..."
        )
        return True
    return not is_member and config.proxy != OFF

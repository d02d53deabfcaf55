"""Decides whether a process runs as a member or as a v2 proxy.

The data directory's previous role takes precedence over the settings, so a directory never changes
its role. The decision is made before anything is opened. Only files count as evidence, because a
subdirectory may be just a mount point or the WAL directory.

Source: spec/v2/cluster.md section 9; etcd's behaviour with both kinds of directory.
"""

import logging

from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.base.logs import NOTICE
from etcdpy.server.settings.config import Config
from etcdpy.server.settings.flags.proxy import OFF
from etcdpy.store.directory.etcd_files import find_member_file, is_proxy_dir
from etcdpy.store.directory.layout import has_store
from etcdpy.store.disk.files import OsFiles

log = logging.getLogger("etcdpy.etcdmain")

#: The subdirectory of the data directory that a proxy uses.
PROXY_NAME = "proxy"


def should_run_as_proxy(config: Config) -> bool:
    """Return whether to start a v2 proxy instead of a member.

    Raises: ConfigError if the data directory cannot be read; FatalError if it has both roles.
    """
    files = OsFiles()
    path = config.data_dir
    try:
        files.list_names(path)
    except FileNotFoundError:
        pass
    except OSError as error:
        raise ConfigError(f"error listing data dir: {path}") from error
    is_member = has_store(path) or bool(find_member_file(files, path))
    is_proxy = is_proxy_dir(files, path)
    if is_member and is_proxy:
        raise FatalError("invalid datadir. Both member and proxy directories exist.")
    if is_proxy:
        log.log(
            NOTICE, "the server is already initialized as proxy before, starting as etcd proxy..."
        )
        return True
    return not is_member and config.proxy != OFF

"""The file `DATA/proxy/cluster`, in which the proxy saves the members' peer URLs.

The format is identical to etcd's, so either proxy can use the other's file. It is written to a
temporary file, synced and renamed.
Source: spec/v2/cluster.md sections 5 and 9.
"""

import json
import os
from collections.abc import Sequence
from pathlib import Path

from etcdpy.base.errors import ConfigError
from etcdpy.base.go.os_errors import describe_error, reason_of
from etcdpy.base.system.directories import make_private_directory
from etcdpy.base.system.durability import fsync

NAME = "cluster"
_BACKUP_SUFFIX = ".bak"
_FIELD = "PeerURLs"


class StoredCluster:
    """The cluster file of one proxy."""

    def __init__(self, directory: Path) -> None:
        """`directory` is the proxy's subdirectory of the data directory, and is created if missing.

        Raises: ConfigError.
        """
        self.path = directory / NAME
        try:
            make_private_directory(directory)
        except OSError as error:
            raise ConfigError(f"mkdir {directory}: {reason_of(error)}") from error

    def read(self) -> tuple[str, ...] | None:
        """Return the saved peer URLs, or None if the file does not exist.

        Raises: ConfigError if the file is corrupt or unreadable.
        """
        try:
            content = json.loads(self.path.read_bytes())
            urls = content[_FIELD]
        except FileNotFoundError:
            return None
        except OSError as error:
            raise ConfigError(f"open {self.path}: {reason_of(error)}") from error
        except (ValueError, TypeError, KeyError, RecursionError) as error:
            raise ConfigError(
                f"{self.path} does not contain a list of peer URLs: {describe_error(error)}"
            ) from error
        if not isinstance(urls, list) or not all(isinstance(url, str) for url in urls):
            raise ConfigError(f"{self.path} does not contain a list of peer URLs: invalid {_FIELD}")
        return tuple(urls)

    def write(self, peer_urls: Sequence[str]) -> None:
        """Save the peer URLs. Raises: OSError."""
        aside = self.path.with_name(self.path.name + _BACKUP_SUFFIX)
        data = json.dumps({_FIELD: list(peer_urls)}, separators=(",", ":")).encode()
        number = os.open(aside, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        with open(number, "wb") as file:
            file.write(data)
            file.flush()
            fsync(number)
        os.replace(aside, self.path)

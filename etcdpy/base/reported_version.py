"""The etcd version that a member reports to its clients (`--reported-version`).

Clients choose features by it, and kubeadm rejects old ones. It is local to one member: it is never
sent to a peer, written to the log or stored in a snapshot file, so members may report different
versions.
Source: spec/v3/newer-releases.md.
"""

import re
from typing import Final

from etcdpy.base.releases import parse_release
from etcdpy.base.versions import CLUSTER_VERSION, ETCD_VERSION

#: Clients parse it as a semantic version, and all that use the v3 API expect major version 3.
_FORMAT: Final = re.compile(r"3\.(0|[1-9][0-9]{0,5})\.(0|[1-9][0-9]{0,5})")


class ReportedVersion:
    """A version such as `3.7.1`, and the values derived from it.

    `line` is its release line, `3.7.0`, which etcd reports as the cluster and the storage version.
    `has_3_5`, `has_3_6` and `has_3_7` say whether responses follow the changes of these releases.
    """

    __slots__ = ("has_3_5", "has_3_6", "has_3_7", "line", "text")

    def __init__(self, text: str = ETCD_VERSION) -> None:
        """Raises: ValueError if `text` is not a version of etcd 3."""
        match = _FORMAT.fullmatch(text)
        if match is None:
            raise ValueError("expected a version of etcd 3 with three numbers, such as 3.5.30")
        minor = int(match[1])
        self.text = text
        self.line = f"3.{minor}.0"
        self.has_3_5 = minor >= 5
        self.has_3_6 = minor >= 6
        self.has_3_7 = minor >= 7

    def cluster_version(self, agreed: str) -> str:
        """Return the cluster version for clients, given the version that the members agreed on.

        The members agree on a lower version while any member's release is unknown or older. Clients
        then see that lower version, because the cluster may really lack features.
        """
        if agreed == CLUSTER_VERSION:
            return self.line
        return min(agreed, self.line, key=lambda text: parse_release(text) or ())

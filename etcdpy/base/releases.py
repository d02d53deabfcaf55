"""Parse and format the etcd version numbers that members exchange."""

import re
from typing import NamedTuple

#: The oldest version that can share a cluster with this one. As in etcd, it is also the cluster
#: version until the versions of all members are known.
MIN_CLUSTER_VERSION = "3.0.0"

_RELEASE = re.compile(r"(\d{1,6})\.(\d{1,6})(?:\.(\d{1,6}))?(?:[-+.][0-9A-Za-z.+-]{1,64})?")


class Release(NamedTuple):
    """A version number. Instances compare in release order."""

    major: int
    minor: int
    patch: int


def parse_release(text: str) -> Release | None:
    """Parse a version number, or return None if `text` is not one."""
    match = _RELEASE.fullmatch(text)
    if match is None:
        return None
    return Release(major=int(match[1]), minor=int(match[2]), patch=int(match[3] or 0))


def without_patch(version: str) -> str:
    """Return a cluster version as etcd shows it: `3.4` for `3.4.0`."""
    return version.rpartition(".")[0]

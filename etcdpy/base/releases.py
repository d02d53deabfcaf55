"""Releases of etcd, as members tell them to each other: text to numbers and back."""

import re
from typing import NamedTuple

#: The oldest that can be in a cluster with this one, and what a cluster agrees on while not all of
#: its members are known; etcd's rule and number.
MIN_CLUSTER_VERSION = "3.0.0"

_RELEASE = re.compile(r"(\d{1,6})\.(\d{1,6})(?:\.(\d{1,6}))?(?:[-+.][0-9A-Za-z.+-]{1,64})?")


class Release(NamedTuple):
    """In the order in which they came."""

    major: int
    minor: int
    patch: int


def parse_release(text: str) -> Release | None:
    """Return the numbers of a release, None if it is none."""
    found = _RELEASE.fullmatch(text)
    return None if found is None else Release(int(found[1]), int(found[2]), int(found[3] or 0))


def without_patch(version: str) -> str:
    """Return a cluster version as etcd shows it: `3.4` for `3.4.0`."""
    return version.rpartition(".")[0]

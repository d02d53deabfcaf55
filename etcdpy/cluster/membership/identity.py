"""Derives member and cluster IDs from the initial cluster configuration.

All initial members must compute the same IDs independently. A member that is added later gets its
ID by the same rule.

Source: spec/v2/members.md section 1.
"""

import hashlib
from collections.abc import Iterable


def derive_member_id(peer_urls: Iterable[str], token: str) -> int:
    """Return a member's ID, from the SHA-1 of its sorted peer URLs and the cluster token."""
    text = "".join(sorted(peer_urls)) + token
    return _first_eight(text.encode("utf-8", "surrogateescape"))


def derive_cluster_id(member_ids: Iterable[int]) -> int:
    """Return the ID of the cluster with these initial members."""
    return _first_eight(b"".join(i.to_bytes(8, "big") for i in sorted(member_ids)))


def _first_eight(data: bytes) -> int:
    return int.from_bytes(hashlib.sha1(data, usedforsecurity=False).digest()[:8], "big")

"""Recognizes the v2 writes that only renew a TTL which the audit log has already recorded.

A key stores when it expires, but not how long its TTL was. So each member remembers the TTL of its
last line about a key. A write is compared with that line and not with the previous renewal, so that
small extensions cannot add up. In doubt, a write is no renewal.
"""

from collections import OrderedDict
from typing import Final, NamedTuple

from etcdpy.tree.event import Event

#: The keys that are remembered, at about 250 bytes each. A forgotten key costs one more line.
KEYS_MAX: Final = 100_000
#: How much a renewal's TTL may differ from the recorded one, for clients that add jitter.
TOLERANCE: Final = 0.1
#: After a write through another member, the key must have this share of the time left that it had
#: at the last write here. Otherwise that write may have shortened the TTL, and its line would get
#: the blame for the extension. A share of the TTL would record a client that always renews late.
_LEFT_SHARE_MIN: Final = 0.5


class _Recorded(NamedTuple):
    """The TTL of a key's last line, and its last write through this member."""

    ttl_s: int
    modified_index: int
    left_s: int  # the time that the key had left before that write, or else the new TTL


class Renewals:
    """The recorded TTLs of one member."""

    def __init__(self) -> None:
        # By the hash of the key, which can be long. The most recently written one is last.
        self._recorded: OrderedDict[int, _Recorded] = OrderedDict()

    def observe(self, event: Event) -> bool:
        """Note a successful write, and return whether it is a renewal. If not, record it."""
        node = event.node
        key_hash = hash(node.key)
        recorded = self._recorded.pop(key_hash, None)
        if node.expiration_ns is None:
            return False
        before = event.prev_node
        left_s = node.ttl_s if before is None or before.expiration_ns is None else before.ttl_s
        if recorded is not None and _is_renewal(event, recorded):
            self._recorded[key_hash] = _Recorded(recorded.ttl_s, node.modified_index, left_s)
            return True
        self._recorded[key_hash] = _Recorded(node.ttl_s, node.modified_index, left_s)
        if len(self._recorded) > KEYS_MAX:
            self._recorded.popitem(last=False)
        return False


def _is_renewal(event: Event, recorded: _Recorded) -> bool:
    """Return whether a write kept a key's value, and restarted about the same TTL."""
    before = event.prev_node
    after = event.node
    if before is None or before.expiration_ns is None or after.expiration_ns is None:
        return False
    if after.value != before.value or after.expiration_ns < before.expiration_ns:
        return False
    if abs(after.ttl_s - recorded.ttl_s) > max(1, TOLERANCE * recorded.ttl_s):
        return False
    if before.modified_index == recorded.modified_index:
        return True
    return before.ttl_s >= _LEFT_SHARE_MIN * recorded.left_s

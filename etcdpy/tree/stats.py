"""The tree's operation counters, shown at `/v2/stats/store`.

They are local to this member and not part of the digest. As in etcd, some errors count as
successes: spec/v2/keys.md section 20 lists them, and the operations in `tree` do the counting.
"""

from dataclasses import dataclass, fields


@dataclass(slots=True)
class Stats:
    """Counters that only increase. Their names and order are fixed by the API and by snapshots."""

    gets_success: int = 0
    gets_fail: int = 0
    sets_success: int = 0
    sets_fail: int = 0
    delete_success: int = 0
    delete_fail: int = 0
    update_success: int = 0
    update_fail: int = 0
    create_success: int = 0
    create_fail: int = 0
    compare_and_swap_success: int = 0
    compare_and_swap_fail: int = 0
    compare_and_delete_success: int = 0
    compare_and_delete_fail: int = 0
    expire_count: int = 0

    def counts(self) -> tuple[int, ...]:
        """Return the counters in the order of `STAT_NAMES`."""
        return tuple(getattr(self, name) for name in _FIELDS)

    def as_json(self, watcher_count: int) -> dict[str, int]:
        """Return the JSON object of `/v2/stats/store`, in the API's field order."""
        named = dict(zip(STAT_NAMES, self.counts(), strict=True))
        named["watchers"] = watcher_count
        return named


_FIELDS = [field.name for field in fields(Stats)]
#: The names as the API spells them, such as `getsSuccess`.
STAT_NAMES = [name[0] + name.title().replace("_", "")[1:] for name in _FIELDS]

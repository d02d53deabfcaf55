"""What a member reports about continuous backup, and the counters behind it."""

from dataclasses import dataclass, field
from typing import NamedTuple

from etcdpy.server.backup.shipping.marks import Mark


class ShippingStatus(NamedTuple):
    """The state of continuous backup as one member sees it. Only the leader knows its progress."""

    url: str  # without credentials
    timeline: str  # empty until the cluster has one
    is_shipping: bool  # whether this member is the one that ships
    shipped: Mark | None = None  # the newest restorable state, if it is known
    lag_s: float = 0.0  # the age of the oldest applied entry that cannot be restored yet
    lag_entries: int = 0
    is_uploading_checkpoint: bool = False
    error: str = ""  # the last error, until the work that failed succeeds


@dataclass(slots=True, eq=False)
class Counters:
    """Totals since the member started. Each field has only one thread that changes it."""

    segment_bytes: int = 0
    checkpoint_bytes: int = 0
    checkpoint_count: int = 0
    gap_count: int = 0
    damage_count: int = 0
    last_success_ms: int = 0  # Unix time of the last upload of a segment or a checkpoint
    verified_ms: int = 0  # Unix time of the last state whose objects were all read back
    #: The loop time and the log index at which the target was found without any checkpoint. This
    #: is None again once a checkpoint from before that index has reappeared.
    wipe: tuple[float, int] | None = None
    errors: dict[str, int] = field(
        default_factory=lambda: dict.fromkeys(("log", "checkpoint", "retention", "verify"), 0)
    )

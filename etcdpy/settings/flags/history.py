"""Settings of automatic compaction: how much history v3's keys keep where nobody compacts.

The retention is a text with three meanings, as in etcd: hours, a duration or a number of revisions.
Source: spec/v2/config.md section 2, spec/v3/kv.md section 7.
"""

import re

from etcdpy.base.durations import NS_PER_S, parse_duration_ns
from etcdpy.base.errors import ConfigError, StartFailedError
from etcdpy.base.gotext import go_quote
from etcdpy.base.strconv import INT64_MAX
from etcdpy.settings.kinds import DURATION, MEMBER, SIGNED, SIGNED64, Setting

PERIODIC = "periodic"
REVISION = "revision"

_NS_PER_HOUR = 3600 * NS_PER_S
_QUOTA_BYTES = 2 * 1024**3


class HistorySettings:
    """What is compacted by itself."""

    section = MEMBER

    auto_compaction_mode = Setting(
        PERIODIC,
        "What --auto-compaction-retention counts: time, or revisions.",
        bound="`periodic` or `revision`",
    )
    auto_compaction_retention = Setting(
        "0",
        "History of v3's keys that stays where nobody compacts.",
        unit="hours, or a duration, or revisions",
        bound="0 keeps all",
    )

    experimental_compaction_batch_limit = Setting(
        0,
        "Revisions that a compaction removes before it lets other requests run.",
        SIGNED,
        unit="revisions",
        bound="0 means 500; 50000 at most",
    )
    experimental_compaction_sleep_interval = Setting(
        "0s", "Pause between two batches of a compaction.", DURATION, bound="0s means 4ms"
    )

    quota_backend_bytes = Setting(
        0,
        "Size of v3's keys with their history from which on they can only be read and deleted.",
        SIGNED64,
        unit="bytes",
        bound=f"0 means {_QUOTA_BYTES}; negative: no quota",
    )

    @property
    def keys_quota_bytes(self) -> int:
        """How large v3's keys may be, 0 for any size."""
        return max(0, self.quota_backend_bytes or _QUOTA_BYTES)

    def check_history(self) -> None:
        """Refuse what is no retention.  Raises: ConfigError in etcd's words."""
        mode = self.auto_compaction_mode
        if mode not in ("", PERIODIC, REVISION):
            raise ConfigError(f"unknown auto-compaction-mode {go_quote(mode)}")
        if self._retention < 0:
            text = self.auto_compaction_retention
            raise ConfigError(f"--auto-compaction-retention must not be negative (set to {text})")
        if self._retention > INT64_MAX:
            raise ConfigError("--auto-compaction-retention is too long")

    @property
    def retained_ns(self) -> int:
        """For how long history stays, 0 for ever."""
        return self._retention if self.auto_compaction_mode == PERIODIC else 0

    @property
    def retained_revisions(self) -> int:
        """How many revisions stay, 0 for all."""
        return self._retention if self.auto_compaction_mode == REVISION else 0

    @property
    def _retention(self) -> int:
        """The number that was given, in nanoseconds or revisions.  Raises: StartRefusedError."""
        text, mode = self.auto_compaction_retention or "0", self.auto_compaction_mode
        if re.fullmatch(r"\+?[0-9]+|-0+", text) and int(text) <= INT64_MAX:
            return int(text) * {PERIODIC: _NS_PER_HOUR, REVISION: 1}.get(mode, 0)
        try:
            retention = parse_duration_ns(text)
        except ValueError as error:
            raise StartFailedError(f"error parsing CompactionRetention: {error}") from None
        if retention and not mode:
            raise StartFailedError("unsupported compaction mode ")
        return retention

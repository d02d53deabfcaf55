"""Settings of when members compare their keys with each other.

Source: spec/v3/cluster-maintenance.md section 3.
"""

from etcdpy.base.durations import parse_duration_s
from etcdpy.base.errors import ConfigError
from etcdpy.settings.kinds import DURATION, MEMBER, Setting


class CorruptionCheckSettings:
    """When members look whether they hold the same."""

    section = MEMBER

    experimental_initial_corrupt_check = Setting(
        False, "Compare v3's keys with the other members' before clients are served."
    )
    experimental_corrupt_check_time = Setting(
        "0s",
        "How often the leader does that, and raises the alarm CORRUPT where they differ.",
        DURATION,
        bound="0s means never",
    )
    experimental_compact_hash_check_enabled = Setting(
        False, "The same, every --experimental-compact-hash-check-time."
    )
    experimental_compact_hash_check_time = Setting(
        "1m", "How often that is.", DURATION, bound="more than 0s"
    )

    def check_hash_check_time(self) -> None:
        """Refuse to do it without a pause.  Raises: ConfigError in etcd's words."""
        text = self.experimental_compact_hash_check_time
        if parse_duration_s(text) <= 0:
            raise ConfigError(f"--experimental-compact-hash-check-time must be >0 (set to {text})")

    @property
    def corruption_check_s(self) -> float:
        """How often the leader compares its keys with the others', 0 for never."""
        texts = [self.experimental_corrupt_check_time]
        if self.experimental_compact_hash_check_enabled:
            texts.append(self.experimental_compact_hash_check_time)
        return min((time_s for time_s in map(parse_duration_s, texts) if time_s > 0), default=0.0)

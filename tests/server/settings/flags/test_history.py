"""The accepted forms of the auto-compaction retention, and etcd's errors for invalid ones."""

import pytest

from etcdpy.base.errors import ConfigError, StartFailedError
from etcdpy.server.settings.config import Config

HOUR_NS = 3_600_000_000_000


def retained(retention: str, mode: str = "periodic") -> tuple[int, int]:
    """Return nanoseconds and revisions."""
    config = Config(auto_compaction_mode=mode, auto_compaction_retention=retention)
    return config.retained_ns, config.retained_revisions


def test_a_number_is_hours_or_revisions() -> None:
    assert (Config().retained_ns, Config().retained_revisions) == (0, 0)
    assert retained("1") == (HOUR_NS, 0)
    assert retained("+10") == (10 * HOUR_NS, 0)
    assert retained("1000", "revision") == (0, 1000)
    for text in ("", "0", "-0", "0s"):
        assert retained(text) == retained(text, "revision") == (0, 0)


def test_a_duration_has_go_syntax_and_counts_as_nanoseconds_in_revision_mode() -> None:
    assert retained("1.5h") == (HOUR_NS * 3 // 2, 0)
    assert retained("1h2m3s4ms5us6ns") == (3_723_004_005_006, 0)
    assert retained("1us", "revision") == (0, 1000)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("-", 'invalid duration "-"'),
        (".s", 'invalid duration ".s"'),
        ("1h2", 'missing unit in duration "1h2"'),
        ("1d", 'unknown unit "d" in duration "1d"'),
        ("x", 'invalid duration "x"'),
        ("9999999999h", 'invalid duration "9999999999h"'),
        (str(2**63), f'missing unit in duration "{2**63}"'),
    ],
)
def test_an_invalid_retention_is_named_in_the_error(text: str, problem: str) -> None:
    with pytest.raises(StartFailedError) as raised:
        retained(text)
    assert str(raised.value) == f"error parsing CompactionRetention: time: {problem}"


def test_without_a_mode_only_a_number_is_accepted() -> None:
    assert retained("5", "") == (0, 0)
    with pytest.raises(StartFailedError, match=r"unsupported compaction mode $"):
        retained("5s", "")
    with pytest.raises(ConfigError, match='unknown auto-compaction-mode "x"'):
        retained("5s", "x")


def test_a_retention_that_would_compact_continuously_is_rejected() -> None:
    for text in ("-1h", "10000000"):
        with pytest.raises(ConfigError, match="--auto-compaction-retention"):
            retained(text)

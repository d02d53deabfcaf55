"""`--backup-retention` takes days and weeks, which etcd's durations lack."""

import pytest

from etcdpy.base.go.durations import parse_duration_ns
from etcdpy.server.settings.config import Config
from etcdpy.server.settings.sources import UsageError, read_command_line


@pytest.mark.parametrize(("text", "hours"), [("7d", 168), ("2w", 336), ("1d12h", 36), ("5h", 5)])
def test_the_retention_takes_days_and_weeks(text: str, hours: int) -> None:
    read_command_line(["--backup-retention", text])
    assert Config(backup_retention=text).backup_retention_s == hours * 3600


def test_a_retention_without_a_unit_is_rejected_with_an_example() -> None:
    with pytest.raises(UsageError, match="such as 7d"):
        read_command_line(["--backup-retention", "7"])


def test_the_durations_of_etcd_have_no_days() -> None:
    with pytest.raises(ValueError, match="unknown unit"):
        parse_duration_ns("7d")

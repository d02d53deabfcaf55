"""Log lines carry a syslog priority in the journal, and nowhere else."""

import logging
import os

from etcdpy.base import logs

PRIORITIES = {50: 2, 40: 3, 30: 4, logs.NOTICE: 5, 20: 6, 10: 7}


def test_each_level_has_its_priority(tmp_path, monkeypatch):
    journal = tmp_path / "journal"
    other = tmp_path / "other"
    with journal.open("w") as first, other.open("w") as second:
        status = os.fstat(first.fileno())
        monkeypatch.setenv("JOURNAL_STREAM", f"{status.st_dev}:{status.st_ino}")
        for output in (logs.Output(first), logs.Output(second)):
            for level in PRIORITIES:
                output.write("line", logging.makeLogRecord({"levelno": level}))
    assert journal.read_text().split() == [f"<{one}>line" for one in PRIORITIES.values()]
    assert other.read_text().split() == ["line"] * len(PRIORITIES)

"""Thins the log lines that a lasting failure repeats."""

import logging
from dataclasses import dataclass
from typing import Final

#: The first this many lines about a subject are all logged, so that manual attempts show up.
BURST_COUNT: Final = 10
#: After those, one is logged per interval. An interval without any allows a new burst.
LOG_INTERVAL_S: Final = 60.0
#: Subjects beyond this limit are thinned together, because clients can vary them.
SUBJECTS_COUNT_MAX: Final = 256


@dataclass(slots=True)
class _Series:
    seen_s: float = 0.0
    logged_s: float = 0.0
    logged_count: int = 0
    omitted_count: int = 0


class LogThinner:
    """Limits the lines about each subject. It reports the number of omitted ones to `log`."""

    def __init__(
        self, log: logging.Logger | None = None, interval_s: float = LOG_INTERVAL_S
    ) -> None:
        self._log = log
        self._interval_s = interval_s
        self._series: dict[str, _Series] = {}  # by subject, least recently seen first

    def is_due(self, now_s: float, subject: str = "") -> bool:
        """Count a line that gets no burst, and return whether to log it."""
        return self.level_for(subject, now_s, burst_count=1) != logging.DEBUG

    def level_for(
        self, subject: str, now_s: float, level: int = logging.INFO, burst_count: int = BURST_COUNT
    ) -> int:
        """Count a line about `subject`, and return `level`, or the debug level to omit it."""
        for old, series in list(self._series.items()):
            if now_s - series.seen_s < self._interval_s:
                break
            self._log_omitted(old, self._series.pop(old))
        if subject not in self._series and len(self._series) >= SUBJECTS_COUNT_MAX:
            subject = "other failures"
        series = self._series.pop(subject, _Series())
        self._series[subject] = series  # inserting it again moves it to the end
        series.seen_s = now_s
        if series.logged_count >= burst_count and now_s - series.logged_s < self._interval_s:
            series.omitted_count += 1
            return logging.DEBUG
        self._log_omitted(subject, series)
        series.logged_s = now_s
        series.logged_count += 1
        return level

    def _log_omitted(self, subject: str, series: _Series) -> None:
        if series.omitted_count and self._log is not None:
            self._log.info("omitted %d more lines about %s", series.omitted_count, subject)
            series.omitted_count = 0

"""Settings of what a member says, and where to.

Source: spec/v2/config.md section 2.
"""

from etcdpy.base import logs
from etcdpy.settings.flags.rotation import DEFAULT_ROTATION
from etcdpy.settings.kinds import BOOLEAN, DEPRECATED, LOGGING, TEXT, TEXTS, Setting

LOGGERS = ("capnslog", "zap")
#: Where lines of text may go; what else there is takes JSON only.
STREAMS = ("default", "stderr", "stdout")
LOG_LEVELS = tuple(logs.LEVELS)


class LoggingSettings:
    """What is said, and in which form."""

    section = LOGGING

    logger = Setting(
        "capnslog",
        TEXT,
        "The form of log lines: `capnslog` (plain text) or `zap` (JSON);"
        " `zap` where --log-outputs has what needs it.",
        bound="capnslog, zap",
    )
    log_level = Setting(
        "info", TEXT, "The least serious lines that are written.", bound=", ".join(LOG_LEVELS)
    )
    log_outputs = Setting(
        ("default",),
        TEXTS,
        "Where log lines go: `default` (stderr, or the journal under systemd), `stderr`,"
        " `stdout`; with `zap` also a file's path or `systemd/journal`, and several.",
    )
    enable_log_rotation = Setting(
        False, BOOLEAN, "Put the log file aside when it is large, and begin a new one."
    )
    log_rotation_config_json = Setting(
        DEFAULT_ROTATION,
        TEXT,
        "When that is (MB), how many days and how many files are kept (0 for all), whether"
        " their names have local time, and whether they are compressed.",
    )
    log_package_levels = Setting(
        "", TEXT, "Levels of single parts, `etcdserver=DEBUG,*=WARNING`; with `capnslog` only."
    )
    metrics = Setting(
        "basic",
        TEXT,
        "How much `/metrics` shows: `extensive` has more for those who work on etcdpy.",
        bound="basic, extensive",
    )


class DeprecatedSettings:
    """What has another form by now."""

    section = DEPRECATED

    debug = Setting(False, BOOLEAN, "The same as --log-level=debug.")

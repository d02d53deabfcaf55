"""Settings of what a member says, and where to.

Source: spec/v2/config.md section 2.
"""

from etcdpy.base import logs
from etcdpy.base.errors import ConfigError
from etcdpy.settings.flags.rotation import DEFAULT_ROTATION
from etcdpy.settings.kinds import DEPRECATED, LOGGING, TEXTS, Setting

LOGGERS = ("capnslog", "zap")
#: Where lines of text may go; what else there is takes JSON only.
STREAMS = ("default", "stderr", "stdout")


class LoggingSettings:
    """What is said, and in which form."""

    section = LOGGING

    logger = Setting(
        "capnslog",
        "The form of log lines: `capnslog` (plain text) or `zap` (JSON);"
        " `zap` where --log-outputs has what needs it.",
        bound="capnslog, zap",
    )
    log_format = Setting(
        "json",
        "Format of the `zap` logger: `json`, or `console` for tab-separated text."
        " Setting it selects `zap` unless --logger is set.",
        bound="json, console",
    )
    log_level = Setting(
        "info", "The least serious lines that are written.", bound=", ".join(logs.LEVELS)
    )
    log_outputs = Setting(
        ("default",),
        "Where log lines go: `default` (stderr, or the journal under systemd), `stderr`,"
        " `stdout`; with `zap` also a file's path or `systemd/journal`, and several.",
        TEXTS,
    )
    enable_log_rotation = Setting(
        False, "Put the log file aside when it is large, and begin a new one."
    )
    log_rotation_config_json = Setting(
        DEFAULT_ROTATION,
        "When that is (MB), how many days and how many files are kept (0 for all), whether"
        " their names have local time, and whether they are compressed.",
    )
    log_package_levels = Setting(
        "", "Levels of single parts, `etcdserver=DEBUG,*=WARNING`; with `capnslog` only."
    )
    metrics = Setting(
        "basic",
        "How much `/metrics` shows: `extensive` has more for those who work on etcdpy.",
        bound="basic, extensive",
    )

    def check_logging(self) -> None:
        """Refuse a form or a level that there is not.  Raises: ConfigError in etcd's words."""
        if self.logger not in LOGGERS:
            raise ConfigError(f'unknown logger option "{self.logger}"')
        if self.log_format not in ("", "json", logs.CONSOLE):
            raise ConfigError(
                f"unknown log format: {self.log_format}, supported values json, console"
            )
        if self.log_level not in logs.LEVELS:
            raise ConfigError(f'unknown level "{self.log_level}"', exit_code=2)


class DeprecatedSettings:
    """What has another form by now."""

    section = DEPRECATED

    debug = Setting(False, "The same as --log-level=debug.")

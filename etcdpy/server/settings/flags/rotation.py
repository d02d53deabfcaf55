"""Parses `--log-rotation-config-json`, the JSON document that configures log rotation.

The error messages match etcd's.
"""

import json
from typing import NamedTuple

from etcdpy.base.errors import ConfigError

DEFAULT_ROTATION = (
    '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}'
)
_MB = 1024 * 1024
_S_PER_DAY = 24 * 3600


class LogRotation(NamedTuple):
    """When to rotate the log file, and how to keep the rotated files. 0 means no limit."""

    size_bytes_max: int = 100 * _MB
    age_s_max: int = 0
    backups_max: int = 0
    is_local_time: bool = False  # for the timestamp in a rotated file's name
    is_compressed: bool = False


def parse_rotation(text: str) -> LogRotation:
    """Parse the JSON document. Raises: ConfigError."""
    try:
        given = json.loads(text)
    except ValueError as reason:
        raise ConfigError(f"improperly formatted log rotation config: {reason}") from None
    if not isinstance(given, dict | None):
        raise ConfigError("invalid log rotation config: expected a JSON object")
    # Go ignores the case of a key, and treats null as absent.
    given = {name.lower(): value for name, value in (given or {}).items() if value is not None}
    numbers = [_read(given, name, int) for name in ("maxsize", "maxage", "maxbackups")]
    megabytes, days, backups_max = (max(0, number) for number in numbers)
    return LogRotation(
        size_bytes_max=(megabytes or 100) * _MB,
        age_s_max=days * _S_PER_DAY,
        backups_max=backups_max,
        is_local_time=bool(_read(given, "localtime", bool)),
        is_compressed=bool(_read(given, "compress", bool)),
    )


def _read(given: dict[str, object], name: str, kind: type[int]) -> int:
    """Return an integer or boolean field, or 0 if it is missing. Raises: ConfigError."""
    value = given.get(name, kind())
    if type(value) is not kind:
        json_types = {bool: "bool", str: "string", list: "array", dict: "object"}
        given_type = json_types.get(type(value), "number")
        raise ConfigError(
            f"invalid log rotation config: json: cannot unmarshal {given_type} into Go struct field"
            f" logRotationConfig.Logger.{name} of type {kind.__name__}"
        )
    return value

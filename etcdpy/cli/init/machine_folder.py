"""Reads the folder that `etcdpy init` has written for one machine."""

from pathlib import Path

from etcdpy.base.errors import ConfigError
from etcdpy.base.system.paths import is_file
from etcdpy.cli.init import variables
from etcdpy.cli.init.files import read_text


def read_settings(folder: Path) -> dict[str, str]:
    """Return the member's variables. Raises: ConfigError, OSError."""
    if not is_file(folder / "etcdpy.env"):
        inner = sorted(path.parent for path in folder.glob("*/etcdpy.env"))
        example = f", such as {inner[0]}" if inner else ""
        raise ConfigError(
            f"{folder} has no etcdpy.env; give a machine's folder from etcdpy init{example}"
        )
    settings = variables.parse(read_text(folder / "etcdpy.env"))
    if not settings:
        raise ConfigError(
            f"{folder}/etcdpy.env has no settings; copy it again, or delete it and run etcdpy init"
        )
    return settings

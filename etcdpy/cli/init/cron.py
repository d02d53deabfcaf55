"""The line with which cron checks the cluster."""

from pathlib import Path
from typing import Final

from etcdpy.cli.init.files import PUBLIC, read_text, write_file

PATH: Final = Path("/etc/cron.d/etcdpy")
NAME: Final = "etcdpy.cron"


def would_change(folder: Path) -> bool:
    """Return whether `install` would change the machine. Raises: OSError."""
    source = folder / NAME
    return source.exists() and read_text(source) != (read_text(PATH) if PATH.exists() else "")


def install(folder: Path) -> list[str]:
    """Install the folder's check, and return a line for each change. Raises: OSError."""
    if not would_change(folder):
        return []
    write_file(PATH, (folder / NAME).read_bytes(), PUBLIC)
    return [f"Wrote {PATH}."]

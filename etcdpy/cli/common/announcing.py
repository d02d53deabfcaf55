"""What a member and the playground share to tell a person that they have started."""

import os
from typing import TextIO

_BOLD = "\x1b[1m"
YELLOW = "\x1b[33m"
RED = "\x1b[31m"
_RESET = "\x1b[0m"


def emphasize(text: str, stream: TextIO, style: str = _BOLD) -> str:
    """Return `text` in a style, if `stream` is a terminal whose user wants styles."""
    is_wanted = not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"
    return f"{style}{text}{_RESET}" if is_wanted and stream.isatty() else text


def first_command(url: str, options: str = "") -> str:
    """Return a shell command that writes a key and reads it. The write alone prints nothing."""
    key = f"{url}/v2/raw/greeting"
    return f"curl{options} {key} -XPUT -d hello && curl{options} {key}"

"""Opens a page in a graphical browser, if there is one.

The standard `webbrowser` module is not used, because without a display it starts a text browser in
the user's terminal and waits for it.
"""

import os
import shlex
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping
from typing import Final

_TEXT_BROWSERS: Final = frozenset(
    {"browsh", "carbonyl", "elinks", "links", "links2", "lynx", "w3m", "www-browser"}
)


def open_browser(url: str, environ: Mapping[str, str]) -> bool:
    """Start a browser without waiting for it, and return whether one was started."""
    for command in _commands(url, environ):
        program = shutil.which(command[0], path=environ.get("PATH"))
        if program is None:
            continue
        name = os.path.basename(program)
        resolved_name = os.path.basename(os.path.realpath(program))
        if name in _TEXT_BROWSERS or resolved_name in _TEXT_BROWSERS:
            continue
        try:
            # In its own session it cannot reach the terminal, and Ctrl-C does not close it.
            process = subprocess.Popen(
                [program, *command[1:]],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                # Otherwise xdg-open would start a text browser that was skipped here.
                env={name: value for name, value in environ.items() if name != "BROWSER"},
                start_new_session=True,
            )
        except OSError:
            continue
        threading.Thread(target=process.wait, name="browser", daemon=True).start()
        return True
    return False


def _commands(url: str, environ: Mapping[str, str]) -> Iterator[list[str]]:
    """Yield the commands to try: those in BROWSER, where `%s` is the URL, then the desktop's."""
    for text in environ.get("BROWSER", "").split(os.pathsep):
        try:
            words = [text] if os.path.isfile(text) else shlex.split(text)
        except ValueError:
            continue
        if words:
            command = [word.replace("%s", url) for word in words]
            if "%s" not in text:
                command.append(url)
            yield command
    if sys.platform == "darwin":
        yield ["open", url]
    elif environ.get("DISPLAY") or environ.get("WAYLAND_DISPLAY"):
        yield ["xdg-open", url]
        yield ["x-www-browser", url]

"""Interactive prompts: passwords, which are read without an echo, and confirmations."""

import os
import sys
import termios
from contextlib import suppress
from typing import Final

from etcdpy.base.system.process_stat import read_stat
from etcdpy.cli.etcdctl.errors import BAD_INPUT, ArgumentsError, CtlError
from etcdpy.cli.etcdctl.output.text_input import read_line

#: Programs that run a typed command as another user, and may stay its parent.
_SUDO_NAMES: Final = (b"sudo", b"sudo-rs", b"doas")


def read_password(prompt: str) -> str:
    """Read a line without echoing it. Return "" at the end of input. Raises: CtlError."""
    print(prompt, end="", flush=True)
    settings = None
    if sys.stdin.isatty():
        settings = termios.tcgetattr(sys.stdin)
        silent = settings.copy()
        silent[3] &= ~termios.ECHO  # the fourth item holds the local modes, `lflag`
        termios.tcsetattr(sys.stdin, termios.TCSADRAIN, silent)
    try:
        return read_password_line()
    finally:
        if settings is not None:
            termios.tcsetattr(sys.stdin, termios.TCSADRAIN, settings)
        print(flush=True)


def read_password_line() -> str:
    """Return the next line of stdin without its end, or "" if there is none. Raises: CtlError."""
    line = read_line()
    if "\0" in line:  # an encoding was not recognized, and nobody could type this password
        raise CtlError("the password on stdin is not text: save the file as UTF-8", BAD_INPUT)
    return line.rstrip("\r\n")


def can_confirm() -> bool:
    """Return whether there is a terminal on which `confirm` can ask."""
    return sys.stdin.isatty() and sys.stderr.isatty()


def was_typed() -> bool:
    """Return whether a person typed this command at a terminal, rather than a script running it.

    An interactive shell makes each command the leader of the foreground process group, whereas the
    commands of a script stay in the script's group. Under sudo, the outermost sudo process decides:
    it may put the command on a terminal of its own, no matter who called it.
    """
    if not can_confirm():
        return False
    is_leader = False
    with suppress(OSError):  # raised if it is not the controlling terminal
        is_leader = os.tcgetpgrp(sys.stdin.fileno()) == os.getpid()
    pid = os.getppid()
    # Without /proc, sudo is not recognized.
    while (stat := read_stat(f"/proc/{pid}")) and stat.name in _SUDO_NAMES:
        is_leader = stat.foreground_group_id == pid
        pid = stat.parent_id
    return is_leader


def confirm(warning: str) -> bool:
    """Show a warning on stderr and return whether the user wants to continue."""
    print(f"{warning} Continue? [y/N] ", end="", file=sys.stderr, flush=True)
    return sys.stdin.readline().strip().lower() in ("y", "yes")


def read_new_password(name: str) -> str:
    """Return a new password, typed twice. Raises: ArgumentsError."""
    password = read_password(f"Password of {name}: ")
    if not password:
        raise ArgumentsError("empty password")
    if read_password(f"Type password of {name} again for confirmation: ") != password:
        raise ArgumentsError("given passwords are different")
    return password

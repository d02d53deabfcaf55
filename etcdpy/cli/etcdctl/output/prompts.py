"""Interactive prompts: passwords, which are read without an echo, and confirmations."""

import sys
import termios

from etcdpy.cli.etcdctl.errors import ArgumentsError


def read_password(prompt: str) -> str:
    """Read a line without echoing it. Return "" at the end of input."""
    print(prompt, end="", flush=True)
    settings = None
    if sys.stdin.isatty():
        settings = termios.tcgetattr(sys.stdin)
        silent = settings.copy()
        silent[3] &= ~termios.ECHO
        termios.tcsetattr(sys.stdin, termios.TCSADRAIN, silent)
    try:
        return sys.stdin.readline().rstrip("\r\n")
    finally:
        if settings is not None:
            termios.tcsetattr(sys.stdin, termios.TCSADRAIN, settings)
        print(flush=True)


def can_confirm() -> bool:
    """Return whether a user is at a terminal, so that `confirm` cannot block a script."""
    return sys.stdin.isatty() and sys.stderr.isatty()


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

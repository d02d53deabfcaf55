"""CtlError: what ends a command, with its text and exit code."""

from typing import Final

FAILED: Final = 1
NO_CONNECTION: Final = 2
BAD_INPUT: Final = 3
BAD_FEATURE: Final = 4
INTERRUPTED: Final = 5
#: The key does not exist; used by `get --must-exist`, `history` and `diff`.
NOT_FOUND: Final = 6
BAD_ARGUMENTS: Final = 128


class CtlError(Exception):
    """The command ends; without a text everything has been said."""

    def __init__(self, text: str, code: int = FAILED) -> None:
        super().__init__(text)
        self.code = code


class ArgumentsError(CtlError):
    """Arguments that the command does not take."""

    def __init__(self, text: str) -> None:
        super().__init__(text, BAD_ARGUMENTS)


class CallError(CtlError):
    """A server has refused, or none could be asked; `status` is gRPC's."""

    def __init__(self, text: str, status: int, code: int = FAILED) -> None:
        super().__init__(text, code)
        self.status = status

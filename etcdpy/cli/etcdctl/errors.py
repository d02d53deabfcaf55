"""The exit codes of etcdctl, and the errors that stop a command."""

from typing import Final

FAILED: Final = 1
NO_CONNECTION: Final = 2
BAD_INPUT: Final = 3
BAD_FEATURE: Final = 4
INTERRUPTED: Final = 5
#: The key does not exist; used by `get --must-exist`, `history` and `diff`.
NOT_FOUND: Final = 6
#: `lock --max-wait` gave up. This is EX_TEMPFAIL, because the command may use the low codes.
LOCK_HELD: Final = 75
BAD_ARGUMENTS: Final = 128

PUT_NEEDS_VALUE: Final = "put command needs 1 argument and input from stdin or 2 arguments"
UNKNOWN_RESULT: Final = (
    "the result is unknown: the write may have been applied, or may still be;"
    " repeat it only if applying it twice is safe"
)


class CtlError(Exception):
    """Stops the command with an exit code. An empty text means that the error is already
    printed.
    """

    def __init__(self, text: str, code: int = FAILED) -> None:
        super().__init__(text)
        self.code = code


class ArgumentsError(CtlError):
    """The command's arguments are invalid."""

    def __init__(self, text: str) -> None:
        super().__init__(text, BAD_ARGUMENTS)


class CallError(CtlError):
    """A request was rejected or no server was reachable. `status` is the gRPC status code."""

    def __init__(self, text: str, status: int, code: int = FAILED) -> None:
        super().__init__(text, code)
        self.status = status

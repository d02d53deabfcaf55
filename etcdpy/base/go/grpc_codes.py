"""The gRPC status codes and their names in Go."""

from typing import Final


class Code:
    """The status codes of gRPC."""

    OK: Final = 0
    CANCELED: Final = 1
    UNKNOWN: Final = 2
    INVALID_ARGUMENT: Final = 3
    DEADLINE_EXCEEDED: Final = 4
    NOT_FOUND: Final = 5
    ALREADY_EXISTS: Final = 6
    PERMISSION_DENIED: Final = 7
    RESOURCE_EXHAUSTED: Final = 8
    FAILED_PRECONDITION: Final = 9
    ABORTED: Final = 10
    OUT_OF_RANGE: Final = 11
    UNIMPLEMENTED: Final = 12
    INTERNAL: Final = 13
    UNAVAILABLE: Final = 14
    DATA_LOSS: Final = 15
    UNAUTHENTICATED: Final = 16


_NAMES: Final = {
    code: name if code == Code.OK else name.title().replace("_", "")
    for name, code in vars(Code).items()
    if name.isupper()
}


def name_of(code: int) -> str:
    """Return Go's name for a status code, such as `InvalidArgument`."""
    return _NAMES.get(code, f"Code({code})")


def describe_status(code: int, text: str) -> str:
    """Format a status like a grpc-go error."""
    return f"rpc error: code = {name_of(code)} desc = {text}"

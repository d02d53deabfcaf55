"""What the system refuses is said in Go's words, whoever has raised it."""

import errno
import socket
import ssl

import pytest

from etcdpy.base.os_errors import reason_of


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (OSError(errno.ENOENT, "No such file or directory", "/Name"), "no such file or directory"),
        (OSError(errno.ECONNREFUSED, "Connect call failed ('::1', 1)"), "connection refused"),
        (OSError("no number"), "no number"),
        (ssl.SSLError(1, "Wrong version number"), "wrong version number"),
        (socket.gaierror(socket.EAI_NONAME, "Name not known"), "name not known"),
    ],
)
def test_a_reason_is_in_lower_case_and_alone(error: OSError, reason: str) -> None:
    assert reason_of(error) == reason

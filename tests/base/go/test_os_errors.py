"""Operating system errors are described as in Go, whichever library raised them."""

import errno
import socket
import ssl

import pytest

from etcdpy.base.go.os_errors import describe_error, reason_of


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
def test_a_reason_is_in_lower_case_and_has_no_other_details(error: OSError, reason: str) -> None:
    assert reason_of(error) == reason


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (OSError(errno.ENOENT, "No such file", "/Name"), "/Name: no such file or directory"),
        (OSError(f"Multiple: [Errno {errno.ECONNREFUSED}] ('::1', 1)"), "connection refused"),
        (ssl.SSLError(1, "[SSL: BAD_LENGTH] bad length (_ssl.c:1000)"), "bad length"),
        (ConnectionResetError(), "connection closed"),
        (TimeoutError(), "i/o timeout"),
        (KeyError("name"), "the data has an unexpected structure"),
        (ValueError("Our own text"), "Our own text"),
    ],
)
def test_a_description_has_no_python_notation(error: Exception, text: str) -> None:
    assert describe_error(error) == text

"""Describes errors of the operating system and of libraries as Go does.

Scripts match etcd's wording, and Python's own texts contain error numbers, address tuples and the
addresses of objects. tests/style/test_error_texts.py keeps those out of messages.
"""

import os
import re
from typing import Final

#: The failed attempts at a host's addresses are combined into one error, which has their error
#: numbers only in its text.
_NUMBER_IN_TEXT: Final = re.compile(r"\[Errno (\d+)\]")
#: What Python adds to OpenSSL's description: `[SSL: NAME] text (_ssl.c:1000)`.
_SSL_DETAILS: Final = re.compile(r"^\[[\w: ]+\] | \(_ssl\.c:\d+\)$")
#: OpenSSL reports a fault in its configuration file without naming the file.
_SSL_CONFIG_ERROR: Final = re.compile(
    r"\[CONF\b|.*(system default config|library has no ciphers)|unknown error .*_ssl\.c"
)
#: The texts of errors, by the name of a class or base class, so that no library has to be imported.
_FIXED_TEXTS: Final = {
    "TimeoutError": "i/o timeout",
    "MemoryError": "out of memory",
    "ServerDisconnectedError": "EOF",
    "ClientPayloadError": "unexpected EOF",
    "IncompleteRead": "unexpected EOF",
    "ClientResponseError": "malformed HTTP response",
    "BadStatusLine": "malformed HTTP response",
    "HttpProcessingError": "malformed HTTP response",
    "JSONDecodeError": "invalid JSON",
    "UnicodeDecodeError": "invalid UTF-8",
    **dict.fromkeys(
        ("LookupError", "TypeError", "AttributeError", "RecursionError"),
        "the data has an unexpected structure",
    ),
}


def reason_of(error: OSError) -> str:
    """Return only the error's description, in lower case: `no such file or directory`."""
    # Event loops replace the error's text, so look up the original by errno. The numbers of TLS and
    # DNS errors are not errnos.
    if error.errno and type(error).__module__ == "builtins":
        return os.strerror(error.errno).lower()
    text = error.strerror or str(error)
    if match := _NUMBER_IN_TEXT.search(text):
        return os.strerror(int(match[1])).lower()
    reason = _SSL_DETAILS.sub("", text).lower()
    if _SSL_CONFIG_ERROR.match(text) and (path := os.environ.get("OPENSSL_CONF")):
        return f"{reason}: OpenSSL cannot use OPENSSL_CONF={path}; unset it or correct the file"
    return reason


def describe_dial(address: str, error: OSError) -> str:
    """Return Go's message for a failed connection to `address`, given as `host:port`."""
    if not error.errno or error.errno < 0:  # our own timeout, or a DNS failure
        return f"dial tcp {address}: {describe_error(error)}"
    return f"dial tcp {address}: connect: {reason_of(error)}"


def describe_error(error: BaseException) -> str:
    """Return the text of any error for a log line or a message. Our own errors keep theirs."""
    if isinstance(error, OSError) and (reason := reason_of(error)) and error.errno:
        return reason if error.filename is None else f"{error.filename}: {reason}"
    for kind in type(error).__mro__:
        if kind.__name__ in _FIXED_TEXTS:
            return _FIXED_TEXTS[kind.__name__]
    if isinstance(error, OSError):
        return reason_of(error) or "connection closed"
    return str(error) or "invalid data"

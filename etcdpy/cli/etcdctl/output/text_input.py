"""Reads passwords and transactions from stdin, in any encoding that our other text files may have.

A value is bytes, and must not pass through here.
"""

import os
import sys
from collections.abc import Iterator
from functools import lru_cache
from typing import BinaryIO

from etcdpy.base.text_files import decode_lines, describe_undecodable
from etcdpy.cli.etcdctl.errors import BAD_INPUT, CtlError


def read_line() -> str:
    """Return the next line with its end, or "" at the end of input. Raises: CtlError.

    As in an argument, `os.fsencode` gives the bytes, which need not be valid UTF-8.
    """
    try:
        line = next(_lines_of(sys.stdin.buffer), "")
    except UnicodeDecodeError as error:
        raise CtlError(f"stdin is {describe_undecodable(error)}", BAD_INPUT) from None
    return os.fsdecode(line.encode(errors="surrogateescape"))


@lru_cache(maxsize=1)
def _lines_of(stream: BinaryIO) -> Iterator[str]:
    """Return the stream's one decoder, because only the first line shows the encoding."""
    return decode_lines(stream, "surrogateescape")

"""The bytes of a configuration file as text, whatever program has saved it.

Editors, web pages and Windows put into a file what nobody sees: marks, other encodings, blanks that
are none for YAML.  What can only mean one thing is read so; where a character could be several, the
line is named and nothing is guessed.
"""

import codecs
import re
from dataclasses import dataclass

#: How etcd's refusals begin: of what is no YAML, and of a value of another type.
NO_YAML = "error converting YAML to JSON: yaml: "
WRONG_TYPE = "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal "

_UTF16_MARKS = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)
#: What a byte becomes that is no UTF-8.
_FOREIGN = re.compile("[\udc80-\udcff]")
#: The beginning of a line in which a comment has begun; a `#` in quotes begins none.
_IN_COMMENT = re.compile(r"""(?:[^'"]*\s)?#""")
#: What is in quotes, or a blank that is none for YAML: no-break, of some width, or of none.
_QUOTED_OR_BLANK = re.compile(
    r"""'[^'\n]*'|"[^"\n]*"|[\u00a0\u2000-\u200a\u202f\u205f\u3000]|[\u200b\u2060\ufeff]"""
)
_WIDTHLESS = "\u200b\u2060\ufeff"


@dataclass
class ConfigFileError(Exception):
    """Why a file can't be read: where, in words for who wrote it, and in etcd's."""

    line: int  # from 1; 0 stands for the whole file
    cause: str
    etcds: str


def decode(data: bytes) -> str:
    """Return the text of a file.  Raises: FileProblem."""
    if data.startswith(_UTF16_MARKS):
        try:
            return _use_plain_blanks(data.decode("utf-16"))
        except UnicodeDecodeError:
            cause = "it begins as UTF-16 and does not go on so"
            raise ConfigFileError(0, cause, NO_YAML + "incomplete UTF-16 character") from None
    if b"\0" in data:
        line = data.count(b"\n", 0, data.index(b"\0")) + 1
        cause = "it has zero bytes, as UTF-16 without a mark has them: save the file as UTF-8"
        raise ConfigFileError(line, cause, NO_YAML + "control characters are not allowed")
    text = data.removeprefix(codecs.BOM_UTF8).decode("utf-8", "surrogateescape")
    return _use_plain_blanks(_without_foreign(text))


def _without_foreign(text: str) -> str:
    """Return a text in which only comments had bytes that are no UTF-8.  Raises: FileProblem."""
    for found in _FOREIGN.finditer(text):
        begin = text.rfind("\n", 0, found.start()) + 1
        if not _IN_COMMENT.match(text, begin, found.start()):
            line = text.count("\n", 0, begin) + 1
            cause = (
                f"the byte 0x{ord(found.group()) - 0xDC00:02x} is not UTF-8, but of another"
                " encoding, such as Windows-1252: save the file as UTF-8"
            )
            raise ConfigFileError(line, cause, NO_YAML + "invalid leading UTF-8 octet")
    return _FOREIGN.sub("\ufffd", text)


def _use_plain_blanks(text: str) -> str:
    """Return the text with blanks that YAML knows, but for what is in quotes."""

    def replace(found: re.Match[str]) -> str:
        part = found.group()
        if part[0] in "'\"":
            return part
        return "" if part in _WIDTHLESS else " "

    return _QUOTED_OR_BLANK.sub(replace, text)

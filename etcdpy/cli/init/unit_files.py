"""Finds the variables that systemd would give the member, now and after an installation.

`systemctl show` knows a unit only once it is installed and loaded, which is too late for a check.
Source: systemd.unit(5), systemd.syntax(7), and "Environment" in systemd.exec(5).
"""

import glob
import os
import re
import socket
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from etcdpy.base.system.paths import is_file, list_matches
from etcdpy.cli.init import variables
from etcdpy.cli.init.files import read_text
from etcdpy.cli.init.service import SETTINGS, UNIT

#: A drop-in hides those of the same name in later directories.
_UNIT_DIRECTORIES: Final = (
    "/etc/systemd/system.control",
    "/run/systemd/system.control",
    "/run/systemd/transient",
    "/run/systemd/generator.early",
    "/etc/systemd/system",
    "/etc/systemd/system.attached",
    "/run/systemd/system",
    "/run/systemd/system.attached",
    "/run/systemd/generator",
    "/usr/local/lib/systemd/system",
    "/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/run/systemd/generator.late",
)
_SPECIFIERS: Final = {
    "%": "%",
    "C": "/var/cache",
    "d": f"/run/credentials/{UNIT.name}",
    "E": "/etc",
    "h": "/root",
    "i": "",
    "j": UNIT.stem,
    "L": "/var/log",
    "n": UNIT.name,
    "N": UNIT.stem,
    "p": UNIT.stem,
    "S": "/var/lib",
    "t": "/run",
    "T": "/tmp",
    "u": "root",
    "V": "/var/tmp",
}
_MACHINE_ID: Final = Path("/etc/machine-id")
_QUOTED: Final = r"""(?:"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*')"""
_WORD: Final = re.compile(rf"""(?:{_QUOTED}|\\.|[^\s"'\\])+""")
_ESCAPE: Final = re.compile(r"\\(x[0-9a-fA-F]{2}|.)")
_ESCAPED: Final = {"n": "\n", "r": "\r", "s": " ", "t": "\t"}


def list_drop_ins() -> list[Path]:
    """Return the service's drop-ins in the order in which they apply, whether loaded or not."""
    by_name: dict[str, Path] = {}
    for folder in (f"{UNIT.name}.d", "service.d"):
        for directory in _UNIT_DIRECTORIES:
            for path in list_matches(Path(directory, folder), "[!.]*.conf"):
                by_name.setdefault(path.name, path)
    # A link to /dev/null only hides other files.
    return [by_name[name] for name in sorted(by_name) if is_file(by_name[name])]


def read_environment(unit: str, replaced: Mapping[Path, str]) -> dict[str, str]:
    """Return the variables that this unit, the drop-ins and their files set. Raises: OSError.

    `replaced` has the texts that files are going to have.
    """
    texts = [unit, *map(read_text, list_drop_ins())]
    patterns = [
        _expand(value).removeprefix("-") for value in _list_values(texts, "EnvironmentFile")
    ]
    unset = list_words(texts, "UnsetEnvironment")
    return _combine(list_words(texts, "Environment"), patterns, unset, replaced)


def read_loaded_environment(state: Mapping[str, str]) -> dict[str, str]:
    """Return the variables of the unit that systemd has loaded. Raises: OSError."""
    patterns = re.findall(r"(?m)^(.*) \(ignore_errors=\w+\)$", state["EnvironmentFiles"])
    unset = _split(state["UnsetEnvironment"])
    return _combine(_split(state["Environment"]), patterns or [str(SETTINGS)], unset, {})


def _combine(
    assignments: list[str], patterns: list[str], unset: list[str], replaced: Mapping[Path, str]
) -> dict[str, str]:
    """Return the resulting variables. The files override the unit's own assignments."""
    environment = {}
    for assignment in assignments:
        name, separator, value = assignment.partition("=")
        if separator:
            environment[name] = value
    for pattern in patterns:
        environment |= _read_files(pattern, replaced)
    return {
        name: value
        for name, value in environment.items()
        if name not in unset and f"{name}={value}" not in unset
    }


def _read_files(pattern: str, replaced: Mapping[Path, str]) -> dict[str, str]:
    paths = {Path(name) for name in glob.glob(pattern)}
    paths.update(path for path in replaced if path == Path(pattern))  # it may not exist yet
    environment: dict[str, str] = {}
    for path in sorted(paths):
        if path in replaced:
            environment |= variables.parse(replaced[path])
        elif is_file(path):
            # Unlike `read_text`, systemd keeps a byte order mark and carriage returns.
            environment |= variables.parse(os.fsdecode(path.read_bytes()))
    return environment


def list_words(texts: list[str], key: str) -> list[str]:
    """Return the words of a key in the section [Service] of a unit and its drop-ins."""
    return [_expand(word) for value in _list_values(texts, key) for word in _split(value)]


def _list_values(texts: list[str], key: str) -> list[str]:
    """Return the values of a key in the section [Service]. An empty one resets the list."""
    values: list[str] = []
    for text in texts:
        section = ""
        for line in _join_lines(text):
            name, separator, value = line.partition("=")
            if line.startswith("["):
                section = line
            elif section == "[Service]" and separator and name.strip() == key:
                if value.strip():
                    values.append(value.strip())
                else:
                    values.clear()
    return values


def _join_lines(text: str) -> Iterator[str]:
    """Yield the lines without comments. A backslash continues a line, even past a comment."""
    beginning = ""
    for line in text.split("\n"):
        if line.lstrip().startswith(("#", ";")):
            continue
        backslashes = len(line) - len(line.rstrip("\\"))
        if backslashes % 2:
            beginning += f"{line[:-1]} "
        else:
            yield f"{beginning}{line}".strip()
            beginning = ""
    yield beginning.strip()


def _split(value: str) -> list[str]:
    """Return the words of a value, without their quotes and escapes."""
    words = []
    for word in _WORD.findall(value):
        parts = re.findall(rf"{_QUOTED}|\\.|.", word)
        bare = "".join(part[1:-1] if part[0] in "'\"" else part for part in parts)
        words.append(_ESCAPE.sub(_unescape, bare))
    return words


def _unescape(escape: re.Match[str]) -> str:
    code = escape[1]
    return chr(int(code[1:], 16)) if len(code) > 1 else _ESCAPED.get(code, code)


def _expand(text: str) -> str:
    """Replace the specifiers that make sense in a path. Any other stays as it is."""
    if "%" not in text:
        return text
    host = socket.gethostname()
    specifiers = _SPECIFIERS | {"H": host, "l": host.partition(".")[0]}
    with suppress(FileNotFoundError):
        specifiers["m"] = read_text(_MACHINE_ID).strip()
    return re.sub("%(.)", lambda specifier: specifiers.get(specifier[1], specifier[0]), text)

"""Finds the commands and their output in the manual's `console` blocks."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

_BLOCK = re.compile(r"^```console\n(.*?)^```", re.MULTILINE | re.DOTALL)


@dataclass(frozen=True, slots=True)
class Example:
    """One command, and what the document says it prints."""

    command: str
    output: str


def examples(path: Path) -> Iterator[Example]:
    for block in _BLOCK.findall(path.read_text()):
        for part in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]:
            command, output = re.fullmatch(r"(.*\n(?:>.*\n)*)((?:.*\n)*)", part).groups()
            yield Example(re.sub(r"^> ?", "", command, flags=re.MULTILINE), output)

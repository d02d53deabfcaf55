"""Suggests the command that the user meant, in the manner of cobra, which etcd's tools use."""

from collections.abc import Sequence
from typing import Final

from etcdpy.base.go.gotext import go_quote

#: The largest edit distance at which a command is suggested for a typo.
_DISTANCE_MAX: Final = 2
#: Words with one meaning, for which the groups and the two APIs have chosen differently.
_SYNONYMS: Final = (
    ("add", "create", "new", "grant"),
    ("delete", "remove", "revoke", "del", "rm"),
    ("get", "show", "status"),
    ("list", "ls"),
    ("passwd", "password"),
    ("save", "backup"),
)


def describe_unknown(program: str, word: str, names: Sequence[str]) -> str:
    """Return the error for a word that is none of the commands `names` of a program or group."""
    similar = _find_synonyms(word, names) or find_similar(word, names)
    text = f"unknown command {go_quote(word)} for {go_quote(program)}"
    if similar:
        return text + format_suggestions(similar).rstrip()
    return f"{text}; its commands are: {', '.join(names)}"


def find_similar(word: str, names: Sequence[str]) -> list[str]:
    """Return the names of which `word` is the beginning, or a typo."""
    return [name for name in names if word and _is_similar(word.lower(), name)]


def format_suggestions(names: Sequence[str]) -> str:
    """Return the lines that follow an error."""
    return "\n\nDid you mean this?\n" + "".join(f"\t{name}\n" for name in names)


def _find_synonyms(word: str, names: Sequence[str]) -> list[str]:
    synonyms = next((words for words in _SYNONYMS if word in words), ())
    return [name for name in names if name in synonyms]


def _is_similar(word: str, name: str) -> bool:
    # At distance 2, every word of two letters would match a name of two letters.
    distance_max = min(_DISTANCE_MAX, len(name) - 1)
    return name.startswith(word) or _distance(word, name) <= distance_max


def _distance(word: str, other: str) -> int:
    """Return the Levenshtein distance between two words."""
    row = list(range(len(other) + 1))
    for at, letter in enumerate(word, 1):
        diagonal = row[0]
        row[0] = at
        for place, wanted in enumerate(other, 1):
            substitution = diagonal if letter == wanted else diagonal + 1
            deletion = row[place] + 1
            insertion = row[place - 1] + 1
            diagonal = row[place]
            row[place] = min(substitution, deletion, insertion)
    return row[-1]

"""Flag parsing for the v2 commands. `base/goflag.py` implements the syntax.

Global flags precede the command. A command's own flags may also follow its arguments. There, a word
that is not one of its flags is an argument, so `set /a -5` works.
Source: spec/v2/etcdctl2.md section 1.
"""

from collections.abc import Mapping, Sequence

from etcdpy.base.gotext import go_quote
from etcdpy.base.strconv import StrconvError
from etcdpy.ctl.parsing.flags import Flag, FlagError, Options


def parse(words: Sequence[str], flags: Sequence[Flag]) -> tuple[Options, list[str]]:
    """Return the flag values and the words from the first non-flag on. Raises: FlagError."""
    options, rest = Options(flags), list(words)
    known = _by_name(flags)
    while rest and rest[0].startswith("-") and rest[0] != "-":
        word = rest.pop(0)
        if word == "--":
            break
        name, equals, text = word.removeprefix("-").removeprefix("-").partition("=")
        if not name or name.startswith("-"):
            raise FlagError(f"bad flag syntax: {word}")
        flag = known.get(name)
        if flag is None:
            raise FlagError(f"flag provided but not defined: -{name}")
        if not equals:
            if not flag.is_boolean and not rest:
                raise FlagError(f"flag needs an argument: -{name}")
            text = "true" if flag.is_boolean else rest.pop(0)
        _set(options, flag, name, text)
    return options, rest


def in_order(words: Sequence[str], flags: Sequence[Flag]) -> list[str]:
    """Reorder the words so that the command's flags come first.

    The word after a flag moves with it, even if the flag is boolean. A later `--` then remains
    among the arguments, where `exec-watch` looks for it.
    """
    known, first, rest = _by_name(flags), list[str](), list[str]()
    may_be_value = False
    for at, word in enumerate(words):
        if word == "--":
            first.append(word)
            rest += words[at + 1 :]
            break
        name = word.removeprefix("-").removeprefix("-").partition("=")[0]
        if word.startswith("-") and name in known:
            first.append(word)
            may_be_value = "=" not in word
        elif may_be_value:
            first.append(word)
            may_be_value = False
        else:
            rest.append(word)
    return first + rest


def _by_name(flags: Sequence[Flag]) -> Mapping[str, Flag]:
    return {name: flag for flag in flags for name in (flag.name, flag.shorthand) if name}


def _set(options: Options, flag: Flag, name: str, text: str) -> None:
    """Parse and store a flag's value. Raises: FlagError."""
    if isinstance(flag.default, tuple):  # each use adds one item, which may contain commas
        before = options.given.get(flag.name, ())
        assert isinstance(before, tuple)
        options.given[flag.name] = (*before, text)
        return
    try:
        options.given[flag.name] = flag.parse(text)
    except ValueError as error:
        reason = error.brief if isinstance(error, StrconvError) else "parse error"
        kind = "boolean value" if flag.is_boolean else "value"
        at = "for" if flag.is_boolean else "for flag"
        raise FlagError(f"invalid {kind} {go_quote(text)} {at} -{name}: {reason}") from None

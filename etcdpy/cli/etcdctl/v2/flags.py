"""Flag parsing for the v2 commands. `base/go/flag_syntax.py` implements the syntax.

Global flags precede the command. A command's own flags may also follow its arguments. There, a word
that is not one of its flags is an argument, so `set /a -5` works.
Source: spec/v2/etcdctl2.md section 1.
"""

from collections.abc import Mapping, Sequence

from etcdpy.base.go.flag_syntax import parse_goflags
from etcdpy.base.go.strconv import StrconvError
from etcdpy.cli.common.flags import Flag, Options


def parse(words: Sequence[str], flags: Sequence[Flag]) -> tuple[Options, list[str]]:
    """Return the flag values and the words from the first non-flag on. Raises: FlagError."""
    options = Options(flags)
    known = _by_name(flags)
    is_boolean = {name: flag.is_boolean for name, flag in known.items()}
    rest = parse_goflags(words, is_boolean, lambda name, text: _store(options, known[name], text))
    return options, rest


def in_order(
    words: Sequence[str], flags: Sequence[Flag], *, runs_command: bool = False
) -> list[str]:
    """Reorder the words so that the command's flags come first.

    The word after a flag moves with it, even if the flag is boolean, as in etcd's etcdctl.
    `runs_command` is for `exec-watch`: its key stays in place, and so does the `--` in
    `KEY -- COMMAND`. In `COMMAND -- -FLAG KEY`, the `--` only ends the flags.
    """
    known = _by_name(flags)
    first = list[str]()
    rest = list[str]()
    may_be_value = False
    for at, word in enumerate(words):
        if word == "--":
            first.append(word)
            after = words[at + 1 :]
            if runs_command and len(rest) == 1 and after and not after[0].startswith("-"):
                rest.append(word)
            rest += after
            break
        name = word.removeprefix("-").removeprefix("-").partition("=")[0]
        if word.startswith("-") and name in known:
            first.append(word)
            may_be_value = "=" not in word and not (runs_command and known[name].is_boolean)
        elif may_be_value:
            first.append(word)
            may_be_value = False
        else:
            rest.append(word)
    return first + rest


def _by_name(flags: Sequence[Flag]) -> Mapping[str, Flag]:
    return {name: flag for flag in flags for name in (flag.name, flag.shorthand) if name}


def _store(options: Options, flag: Flag, text: str) -> None:
    """Parse and store a flag's value. Raises: ValueError with the reason that Go gives."""
    if isinstance(flag.default, tuple):  # each use adds one item, which may contain commas
        before = options.given.get(flag.name, ())
        assert isinstance(before, tuple)
        options.given[flag.name] = (*before, text)
        return
    try:
        options.given[flag.name] = flag.parse(text)
    except ValueError as error:
        reason = error.brief if isinstance(error, StrconvError) else "parse error"
        raise ValueError(reason) from None

"""Completion candidates for a partial command line: commands, flags and keys on the server.

The shell runs this code when the user presses Tab, so it must be fast and never print an error.
"""

import os
import re
import time
from collections.abc import Iterator
from itertools import islice
from typing import Final, NamedTuple

from etcdpy.base.go.flag_syntax import FlagError
from etcdpy.cli.common.flags import Options, parse_flags
from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.cli.etcdctl.client.pages import fetch_range
from etcdpy.cli.etcdctl.errors import CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.parsing.command import Command
from etcdpy.cli.etcdctl.parsing.command_table import find, flags_of, subcommands_of
from etcdpy.pb.interval import prefix_end
from etcdpy.pb.requests import RangeRequest

#: Matches the usage of commands whose first argument is a key or a prefix.
_TAKES_KEY: Final = re.compile(r"^(\[options\] )?[<\[](key|prefix|directory)\b")
_TIMEOUT_S: Final = 1.0
#: A longer list of candidates is not useful.
_KEYS_MAX: Final = 200
_PAGE: Final = 100


class _Candidate(NamedTuple):
    """A completion and its description."""

    word: str
    text: str = ""


def show(invocation: Invocation) -> None:
    """Print the candidates for the last argument, one per line."""
    has_descriptions = not invocation.options.is_on("no-descriptions")
    for candidate in _candidates(invocation.arguments or [""]):
        print(
            f"{candidate.word}\t{candidate.text}"
            if has_descriptions and candidate.text
            else candidate.word
        )


def _candidates(words: list[str]) -> Iterator[_Candidate]:
    *before, current = words
    command, left = find(before)
    flags = flags_of(command)
    try:
        options, arguments = parse_flags(left, flags)
    except FlagError:
        return  # the word being completed is a flag's value
    if current.startswith("-"):
        descriptions = {f"--{flag.name}": flag.help for flag in flags}
    elif not command.handler:
        descriptions = {
            subcommand.last_word: subcommand.summary for subcommand in subcommands_of(command)
        }
    else:
        descriptions = {}
        if not arguments and _TAKES_KEY.match(command.arguments):
            yield from map(_Candidate, _keys(command, options, current))
    for word, text in sorted(descriptions.items()):
        if word.startswith(current):
            yield _Candidate(word, text)


def _keys(command: Command, options: Options, current: str) -> Iterator[str]:
    """Yield the keys and directories that start with `current`."""
    call = Invocation(command, options, arguments=[], words=[])
    try:
        _ = call.output  # applies the environment variables
        if options.text("user") and not (options.text("password") or ":" in options.text("user")):
            return  # connecting would prompt for the password
        client = call.client
        client.timeout_s = _TIMEOUT_S
        for name in islice(_names(client, os.fsencode(current)), _KEYS_MAX):
            text = name.decode("utf-8", "replace")
            if text.isprintable() and "\ufffd" not in text:
                yield text
    except CtlError:
        return


def _names(client: Client, typed: bytes) -> Iterator[bytes]:
    """Yield the completions of `typed`, each up to the next slash. Raises: CallError."""
    request = RangeRequest(typed or b"\0", prefix_end(typed))
    request.keys_only = True
    request.limit = _PAGE
    end_s = time.monotonic() + _TIMEOUT_S
    last = b""
    while time.monotonic() < end_s:
        response = fetch_range(client, request)
        for kv in response.kvs:
            slash = kv.key.find(b"/", len(typed))
            name = kv.key if slash < 0 else kv.key[: slash + 1]
            if name != last:
                yield name
                last = name
        if not response.more:
            return
        next_key = prefix_end(last) if last.endswith(b"/") else last + b"\0"
        request.select(next_key, request.range_end)

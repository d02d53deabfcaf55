"""`txn`: reads comparisons, success requests and failure requests from stdin, and runs them.

Source: spec/v3/etcdctl3.md section 8.
"""

import os
import re
import sys
from typing import Final

from etcdpy.base.go.flag_syntax import FlagError
from etcdpy.base.go.gotext import go_quote
from etcdpy.base.go.strconv import parse_int
from etcdpy.cli.common.flags import parse_flags
from etcdpy.cli.etcdctl.commands.kv import keys
from etcdpy.cli.etcdctl.commands.shell.help import usage
from etcdpy.cli.etcdctl.commands.timeouts import has_timeout
from etcdpy.cli.etcdctl.errors import BAD_INPUT, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.formats import Lines, Output, header_fields
from etcdpy.cli.etcdctl.output.text_input import read_line
from etcdpy.cli.etcdctl.parsing import mistakes
from etcdpy.cli.etcdctl.parsing.command_table import COMMANDS, EXTENSION_FLAGS, flags_of
from etcdpy.cli.etcdctl.parsing.quoting import split_words, unquote
from etcdpy.pb import requests
from etcdpy.pb.base import V3Request
from etcdpy.pb.messages.kv import ResponseOp, TxnResponse
from etcdpy.pb.txn import Compare, TxnRequest

#: What follows the opening bracket: `"KEY") OPERATOR "OPERAND"`, of which the end may be missing.
_COMPARE: Final = re.compile(r'\s*("(?:\\.|[^"\\])*")(?:\)(?: +(\S+)(?: +("(?:\\.|[^"\\])*"))?)?)?')
_TARGETS: Final = {
    "version": requests.TARGET_VERSION,
    "ver": requests.TARGET_VERSION,
    "create": requests.TARGET_CREATE,
    "c": requests.TARGET_CREATE,
    "mod": requests.TARGET_MOD,
    "m": requests.TARGET_MOD,
    "value": requests.TARGET_VALUE,
    "val": requests.TARGET_VALUE,
}
_RESULTS: Final = {
    "=": requests.EQUAL,
    "!=": requests.NOT_EQUAL,
    ">": requests.GREATER,
    "<": requests.LESS,
}
_PUT: Final = "put"
_LAST_PART: Final = "failure requests"


def txn(invocation: Invocation) -> None:
    """Run the transaction given on stdin."""
    request = TxnRequest()
    is_interactive = invocation.options.is_on("interactive")
    _prompt(is_interactive, "compares:")
    request.compare = [_compare_of(line) for line in _read_part("comparisons")]
    _prompt(is_interactive, "success requests (get, put, del):")
    request.success = [_request_of(line) for line in _read_part("success requests")]
    _prompt(is_interactive, "failure requests (get, put, del):")
    request.failure = [_request_of(line) for line in _read_part(_LAST_PART)]
    client = invocation.client
    response = client.call(
        "KV/Txn", request.encode(), TxnResponse, has_deadline=has_timeout(invocation)
    )
    invocation.output.show(response, _lines(response, invocation.output), _fields(response))


def _prompt(is_interactive: bool, text: str) -> None:
    if is_interactive:
        print(text, flush=True)


def _read_part(part: str) -> list[str]:
    """Return the lines up to the next blank line. Raises: CtlError."""
    lines = list[str]()
    while True:
        line = read_line()
        # A file may lack its last blank line. Anywhere else the input may have been truncated, and
        # on a terminal Ctrl-D cancels.
        is_complete = not line and part == _LAST_PART and not sys.stdin.isatty()
        if not line.endswith("\n") and not is_complete:
            advice = "end each of the three parts with a blank line"
            raise CtlError(f"EOF: the input ended in the {part}; {advice}", BAD_INPUT)
        if not line.strip():
            return lines
        lines.append(line.strip())


def _compare_of(line: str) -> Compare:
    """Parse a comparison. Raises: CtlError."""
    name, bracket, rest = line.partition("(")
    if not bracket:
        raise CtlError(f"malformed comparison: {line}", BAD_INPUT)
    match = _COMPARE.match(rest)
    key, operator, operand = match.groups() if match else (None, None, None)
    if key is None or operand is None:
        shown = go_quote(os.fsdecode(unquote(key))) if key else '""'
        understood = f'{name}({shown}) {operator or ""} ""'
        raise CtlError(f"malformed comparison: {line}; got {understood}", BAD_INPUT)
    if name not in _TARGETS:
        raise CtlError(f"malformed comparison: {line} (unknown target {name})", BAD_INPUT)
    if operator not in _RESULTS:
        raise CtlError(f"malformed comparison: {line} (unknown operator {operator})", BAD_INPUT)
    compare = Compare(unquote(key))
    compare.target = _TARGETS[name]
    compare.result = _RESULTS[operator]
    value = unquote(operand)
    if compare.target == requests.TARGET_VALUE:
        compare.operand = value
    else:
        try:
            compare.number = parse_int(os.fsdecode(value), 10)
        except ValueError:
            raise CtlError(f"invalid txn compare request: {line}", BAD_INPUT) from None
    return compare


def _request_of(line: str) -> V3Request:
    """Parse a `get`, `put` or `del` request. Raises: CtlError."""
    words = [os.fsdecode(word) for word in split_words(line)]
    if len(words) < 2:
        raise CtlError(f"invalid txn compare request: {line}", BAD_INPUT)
    invalid = CtlError(f"invalid txn request: {line}", BAD_INPUT)
    if words[0] not in ("get", _PUT, "del"):
        raise invalid
    command = next(command for command in COMMANDS if command.name == words[0])
    # etcdpy's own flags (such as --dry-run) and --stream are implemented by etcdctl and are not
    # request fields, so a transaction cannot use them.
    more = EXTENSION_FLAGS[command.name]
    flags = [flag for flag in flags_of(command) if flag not in more and flag.name != "stream"]
    try:
        options, arguments = parse_flags(words[1:], flags)
    except FlagError:
        print(usage(command), file=sys.stderr)
        raise invalid from None
    mistakes.check(command, options, arguments)
    if command.name == _PUT:
        return keys.put_request(arguments, options, read=lambda: b"")  # stdin holds the transaction
    if command.name == "get":
        return keys.range_request(arguments, options)
    return keys.delete_request(arguments, options)


def _lines(response: TxnResponse, output: Output) -> Lines:
    yield b"SUCCESS" if response.succeeded else b"FAILURE"
    for result in response.responses:
        yield b""
        if result.response_range is not None:
            yield from keys.range_lines(result.response_range, output)
        elif result.response_put is not None:
            yield from keys.put_lines(result.response_put, output)
        elif result.response_delete_range is not None:
            yield from keys.delete_lines(result.response_delete_range, output)


def _fields(response: TxnResponse) -> Lines:
    yield from header_fields(response.header)
    yield b'"Succeeded" : ' + (b"true" if response.succeeded else b"false")
    for result in response.responses:
        yield from _fields_of(result)


def _fields_of(result: ResponseOp) -> Lines:
    if result.response_range is not None:
        return keys.range_fields(result.response_range)
    if result.response_put is not None:
        return keys.put_fields(result.response_put)
    return keys.delete_fields(result.response_delete_range) if result.response_delete_range else ()

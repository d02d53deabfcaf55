"""`watch`: changes as they come, for one range of keys or for many that are read from stdin.

All watches are on one stream.  The client core resumes them when that stream is lost.
Source: spec/v3/etcdctl3.md section 8, "watch".
"""

import os
import sys
from collections.abc import Mapping, Sequence
from importlib import import_module
from typing import TYPE_CHECKING, Final

from etcdpy.base.gotext import go_quote, go_quote_bytes
from etcdpy.client.retry import NO_LEADER
from etcdpy.client.streams import StreamError, Watcher
from etcdpy.ctl.client.connection import error_of
from etcdpy.ctl.commands.kv.keys import end_of
from etcdpy.ctl.errors import BAD_INPUT, INTERRUPTED, ArgumentsError, CtlError
from etcdpy.ctl.invocation import Invocation
from etcdpy.ctl.messages import Event, WatchAnswer, WatchCreate
from etcdpy.ctl.output.formats import (
    Lines,
    Output,
    header_fields,
    header_object,
    pair_fields,
    readable_lines,
)
from etcdpy.ctl.parsing.edit_table import STATE_FLAGS
from etcdpy.ctl.parsing.flags import FlagError, Options, parse_flags
from etcdpy.pb.errors import COMPACTED

if TYPE_CHECKING:
    from etcdpy.ctl.commands.kv.state_file import StateFile

_KEY: Final = "ETCDCTL_WATCH_KEY"
_RANGE_END: Final = "ETCDCTL_WATCH_RANGE_END"
_TYPES: Final = (b"PUT", b"DELETE")
_STDIN: Final = 0
_PORTION_BYTES: Final = 65536


class Watch:
    """One range of keys that is watched, and the command that each change starts."""

    def __init__(
        self, words: Sequence[str], options: Options, variables: Mapping[str, str]
    ) -> None:
        """`words` has the arguments and all that stands behind `--`.  Raises: ArgumentsError."""
        self.revision = options.number("rev")
        self._has_before = options.is_on("prev-kv")
        self._has_progress = options.is_on("progress-notify")
        keys, self.command = _arguments_of(words, options, variables)
        self._key = os.fsencode(keys[0])
        self._end = os.fsencode(keys[1]) if len(keys) == 2 else b""
        if options.is_on("prefix"):
            if len(keys) > 1:
                raise ArgumentsError("`range_end` and `--prefix` are mutually exclusive")
            self._key, self._end = self._key or b"\0", end_of(self._key)

    @property
    def keys(self) -> bytes:
        """What is watched, for who remembers it."""
        return self._key + b".." + self._end if self._end else self._key

    def start(self, watcher: Watcher) -> None:
        """Add this watch to the stream."""
        request = WatchCreate(
            key=self._key,
            range_end=self._end,
            progress_notify=self._has_progress,
            prev_kv=self._has_before,
        )
        watcher.add(request.encode(), self.revision)


def watch(call: Invocation) -> None:
    """Show changes."""
    is_asking, name = call.options.is_on("interactive"), call.options.text("state")
    if is_asking and name:
        raise ArgumentsError("`--state` is for one watch, and not for `--interactive`")
    watches = [] if is_asking else [Watch(call.words, call.options, os.environ)]
    state = None
    if name:
        state = import_module("etcdpy.ctl.commands.kv.state_file").StateFile(name, watches[0].keys)
        watches[0].revision = state.revision + 1 if state.revision else watches[0].revision
    _Watching(call, watches, state, is_asking=is_asking).run()


class _Watching:
    """The stream, its watches by number from 1 on, and what stdin says."""

    def __init__(
        self,
        call: Invocation,
        watches: list[Watch],
        state: "StateFile | None",
        *,
        is_asking: bool,
    ) -> None:
        self._call = call
        self._state = state
        self._output = call.output
        self._watches = watches
        self._files = [_STDIN] if is_asking else []
        self._typed = b""
        self._watcher = Watcher(call.client.connect(has_limit=False), needs_leader=True)
        for one in watches:
            one.start(self._watcher)

    def run(self) -> None:
        """Go on until something ends it.  Raises: CtlError."""
        try:
            while True:
                if (data := self._watcher.receive(self._files)) is None:
                    self._read_stdin()
                else:
                    self._tell(WatchAnswer.read(data))
        except StreamError as error:
            if error.status != NO_LEADER:
                raise error_of(error.status) from None
        self._end(WatchAnswer(canceled=True, cancel_reason=NO_LEADER.text))

    def _read_stdin(self) -> None:
        data = os.read(_STDIN, _PORTION_BYTES)
        *lines, self._typed = (self._typed + data).split(b"\n")
        for line in lines:
            self._obey(os.fsdecode(line.rstrip(b"\r")))
        if not data:
            raise CtlError("error reading watch request line: EOF", BAD_INPUT)

    def _obey(self, line: str) -> None:
        """Do what a line of stdin says."""
        words = [
            os.fsdecode(word)
            for word in import_module("etcdpy.ctl.parsing.quoting").split_words(line)
        ]
        problem = ""
        if not words:
            problem = f"Invalid command: {line} (watch and progress supported)"
        elif words == ["progress"]:
            self._watcher.request_progress()
        elif words[0] != "watch":
            problem = f"Invalid command {line} (only support watch)"
        elif len(words) < 2 and not os.environ.get(_KEY):
            problem = f"Invalid command {line} (command type or key is not provided)"
        else:
            try:
                flags = [one for one in self._call.command.flags if one not in STATE_FLAGS]
                options, _ = parse_flags(_before_dashes(words[1:]), flags)
                self._watches.append(Watch(words[1:], options, os.environ))
                self._watches[-1].start(self._watcher)
            except (FlagError, ArgumentsError) as error:
                problem = f"Invalid command {line} ({error})"
        if problem:
            print(problem, file=sys.stderr)

    def _tell(self, answer: WatchAnswer) -> None:
        """Show what the server says."""
        if answer.created and not answer.canceled:
            one = self._watches[answer.watch_id - 1]
            if self._state is not None:
                self._state.check(answer.header.cluster_id)
            if not one.revision:
                self._remember(answer.watch_id)
            return
        if answer.canceled:
            self._end(answer)
        is_progress = not answer.events
        if is_progress:
            print(f"progress notify: {answer.header.revision}", flush=True)
        self._output.show(
            answer,
            _lines(answer, self._output),
            _fields(answer),
            json=_json(answer),
            jsonl=readable_lines(answer.events),
        )
        if answer.watch_id > 0:
            one = self._watches[answer.watch_id - 1]
            for event in answer.events:
                _run(one.command, event, answer.header.revision)
            self._remember(answer.watch_id)

    def _remember(self, watch_id: int) -> None:
        """Let the next command continue after what this one has shown."""
        if self._state is not None:
            self._state.save(self._watcher.position_of(watch_id))

    def _end(self, answer: WatchAnswer) -> None:
        """Say why a watch has ended.  Raises: CtlError."""
        reason = answer.cancel_reason
        if answer.compact_revision:
            if self._state is not None:
                self._state.explain_compaction()
            reason = COMPACTED.text
            if self._output.form != "simple":
                self._output.show(answer, (), _fields(answer), json=_json(answer))
        print(f"watch was canceled ({reason})", file=sys.stderr)
        raise CtlError("watch is canceled by the server", INTERRUPTED)


def _before_dashes(words: Sequence[str]) -> Sequence[str]:
    return words[: words.index("--")] if "--" in words else words


def _arguments_of(
    words: Sequence[str], options: Options, variables: Mapping[str, str]
) -> tuple[list[str], list[str]]:
    """Return the key, perhaps with an end, and the command.  Raises: ArgumentsError."""
    keys = parse_flags(_before_dashes(words), tuple(options.flags.values()))[1]
    command = list(words[words.index("--") + 1 :]) if "--" in words else []
    if "--" in words and not command:
        raise ArgumentsError("bad number of arguments (found separator --, but no commands)")
    key, end = variables.get(_KEY, ""), variables.get(_RANGE_END, "")
    if key:
        if keys:
            raise ArgumentsError("bad number of arguments (found conflicting environment key)")
        return ([key, end] if end else [key]), command
    if end:
        raise ArgumentsError(f"{_KEY} is empty but got {_RANGE_END}={go_quote(end)}")
    if not keys:
        raise ArgumentsError("bad number of arguments")
    return keys, command


def _run(command: list[str], event: Event, revision: int) -> None:
    """Run the command for one change.  Raises: CtlError."""
    if not command:
        return
    variables = {
        b"ETCD_WATCH_REVISION": b"%d" % revision,
        b"ETCD_WATCH_EVENT_TYPE": b'"%b"' % _TYPES[event.type],
        b"ETCD_WATCH_KEY": go_quote_bytes(event.kv.key),
        b"ETCD_WATCH_VALUE": go_quote_bytes(event.kv.value),
    }
    code, reason = import_module("etcdpy.ctl.process.children").run(command, variables)
    if code:
        shown = " ".join(map(go_quote, command))
        print(f"command [{shown}] error ({reason})", file=sys.stderr)
        raise CtlError("")


def _json(answer: WatchAnswer) -> dict[str, object]:
    return {
        "Header": header_object(answer.header),
        "Events": answer.events,
        "CompactRevision": answer.compact_revision,
        "Canceled": answer.canceled,
        "Created": answer.created,
    }


def _lines(answer: WatchAnswer, output: Output) -> Lines:
    for event in answer.events:
        yield _TYPES[event.type]
        if event.prev_kv is not None:
            yield output.pair(event.prev_kv)
        yield output.pair(event.kv)


def _fields(answer: WatchAnswer) -> Lines:
    yield from header_fields(answer.header)
    for event in answer.events:
        yield b'"Type" : ' + _TYPES[event.type]
        if event.prev_kv is not None:
            yield from pair_fields(event.prev_kv, b"Prev")
        yield from pair_fields(event.kv)

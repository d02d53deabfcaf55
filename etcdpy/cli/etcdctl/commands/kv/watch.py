"""`watch`: streams the changes to one key range, or to several ranges that are read from stdin.

All watches share one stream. The client core resumes them if that stream is lost.
Source: spec/v3/etcdctl3.md section 8, "watch".
"""

import os
import sys
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

from etcdpy.base.go.flag_syntax import FlagError
from etcdpy.base.go.gotext import go_quote, go_quote_bytes
from etcdpy.cli.common.flags import Options, parse_flags
from etcdpy.cli.etcdctl.client.connection import error_of
from etcdpy.cli.etcdctl.errors import BAD_INPUT, INTERRUPTED, ArgumentsError, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.formats import (
    Lines,
    Output,
    header_fields,
    header_object,
    pair_fields,
    readable_lines,
)
from etcdpy.cli.etcdctl.parsing.edit_table import STATE_FLAGS
from etcdpy.client.core.retry import NO_LEADER
from etcdpy.client.core.streams import StreamError, Watcher
from etcdpy.pb.errors import COMPACTED
from etcdpy.pb.interval import prefix_end
from etcdpy.pb.messages.watch import Event, WatchCreateRequest, WatchResponse

if TYPE_CHECKING:
    from etcdpy.cli.etcdctl.commands.kv.state_file import StateFile

_KEY: Final = "ETCDCTL_WATCH_KEY"
_RANGE_END: Final = "ETCDCTL_WATCH_RANGE_END"
_TYPES: Final = (b"PUT", b"DELETE")
_STDIN: Final = 0
_READ_BYTES: Final = 65536


class WatchArguments:
    """A watched key range, and the command to run for each event."""

    def __init__(
        self, words: Sequence[str], options: Options, variables: Mapping[str, str]
    ) -> None:
        """`words` holds the arguments, including those after `--`. Raises: ArgumentsError."""
        self.revision = options.number("rev")
        self._wants_prev_kv = options.is_on("prev-kv")
        self._wants_progress = options.is_on("progress-notify")
        keys, self.command = _arguments_of(words, options, variables)
        self._key = os.fsencode(keys[0])
        self._end = os.fsencode(keys[1]) if len(keys) == 2 else b""
        if options.is_on("prefix"):
            if len(keys) > 1:
                raise ArgumentsError("`range_end` and `--prefix` are mutually exclusive")
            prefix = self._key
            self._key = prefix or b"\0"
            self._end = prefix_end(prefix)

    @property
    def keys(self) -> bytes:
        """The watched range, as it is identified in a state file."""
        return self._key + b".." + self._end if self._end else self._key

    def start(self, watcher: Watcher) -> None:
        """Add this watch to the stream."""
        request = WatchCreateRequest(
            key=self._key,
            range_end=self._end,
            progress_notify=self._wants_progress,
            prev_kv=self._wants_prev_kv,
        )
        watcher.add(request.encode(), self.revision)


def watch(invocation: Invocation) -> None:
    """Print events as they arrive."""
    # A watch changes no key, but with the wrong state file it misses changes after a restart.
    if mistake := invocation.options.find_mistake(STATE_FLAGS):
        raise ArgumentsError(mistake)
    is_interactive = invocation.options.is_on("interactive")
    name = invocation.options.text("state")
    if is_interactive and name:
        raise ArgumentsError("`--state` cannot be combined with `--interactive`")
    watches = (
        [] if is_interactive else [WatchArguments(invocation.words, invocation.options, os.environ)]
    )
    state = None
    if name:
        from etcdpy.cli.etcdctl.commands.kv import state_file

        state = state_file.StateFile(name, watches[0].keys)
        if state.revision:
            watches[0].revision = state.revision + 1
    _WatchLoop(invocation, watches, state, is_interactive=is_interactive).run()


class _WatchLoop:
    """Handles the watch stream and interactive input. Watch IDs are positions, starting at 1."""

    def __init__(
        self,
        invocation: Invocation,
        watches: list[WatchArguments],
        state: StateFile | None,
        *,
        is_interactive: bool,
    ) -> None:
        self._invocation = invocation
        self._state = state
        self._output = invocation.output
        self._watches = watches
        self._files = [_STDIN] if is_interactive else []
        self._partial_line = b""
        self._watcher = Watcher(invocation.client.connect(has_deadline=False), needs_leader=True)
        for watch in watches:
            watch.start(self._watcher)

    def run(self) -> None:
        """Run until an error occurs or the server cancels a watch. Raises: CtlError."""
        try:
            while True:
                if (data := self._watcher.receive(self._files)) is None:
                    self._read_stdin()
                else:
                    self._handle_response(WatchResponse.read(data))
        except StreamError as error:
            if error.status != NO_LEADER:
                raise error_of(error.status) from None
        self._end(WatchResponse(canceled=True, cancel_reason=NO_LEADER.text))

    def _read_stdin(self) -> None:
        data = os.read(_STDIN, _READ_BYTES)
        *lines, self._partial_line = (self._partial_line + data).split(b"\n")
        for line in lines:
            self._run_line(os.fsdecode(line.rstrip(b"\r")))
        if not data:
            raise CtlError("error reading watch request line: EOF", BAD_INPUT)

    def _run_line(self, line: str) -> None:
        """Run one line of interactive input."""
        from etcdpy.cli.etcdctl.parsing import quoting

        words = [os.fsdecode(word) for word in quoting.split_words(line)]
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
                flags = [flag for flag in self._invocation.command.flags if flag not in STATE_FLAGS]
                options, _ = parse_flags(_before_dashes(words[1:]), flags)
                self._watches.append(WatchArguments(words[1:], options, os.environ))
                self._watches[-1].start(self._watcher)
            except (FlagError, ArgumentsError) as error:
                problem = f"Invalid command {line} ({error})"
        if problem:
            print(problem, file=sys.stderr)

    def _handle_response(self, response: WatchResponse) -> None:
        """Print a watch response and run the command for each event."""
        if response.created and not response.canceled:
            watch = self._watches[response.watch_id - 1]
            if self._state is not None:
                self._state.check(response.header.cluster_id)
            if not watch.revision:
                self._save_position(response.watch_id)
            return
        if response.canceled:
            self._end(response)
        is_progress = not response.events
        if is_progress:
            print(f"progress notify: {response.header.revision}", flush=True)
        self._output.show(
            response,
            _lines(response, self._output),
            _fields(response),
            json=_json(response),
            jsonl=readable_lines(response.events),
        )
        if response.watch_id > 0:
            watch = self._watches[response.watch_id - 1]
            for event in response.events:
                _run(watch.command, event, response.header.revision)
            self._save_position(response.watch_id)

    def _save_position(self, watch_id: int) -> None:
        """Save the watch's position in the state file, if there is one."""
        if self._state is not None:
            self._state.save(self._watcher.position_of(watch_id))

    def _end(self, response: WatchResponse) -> None:
        """Report why the server cancelled a watch. Raises: CtlError, always."""
        reason = response.cancel_reason
        if response.compact_revision:
            if self._state is not None:
                self._state.explain_compaction()
            reason = COMPACTED.text
            if self._output.format_name != "simple":
                self._output.show(response, (), _fields(response), json=_json(response))
        print(f"watch was canceled ({reason})", file=sys.stderr)
        raise CtlError("watch is canceled by the server", INTERRUPTED)


def _before_dashes(words: Sequence[str]) -> Sequence[str]:
    return words[: words.index("--")] if "--" in words else words


def _arguments_of(
    words: Sequence[str], options: Options, variables: Mapping[str, str]
) -> tuple[list[str], list[str]]:
    """Return the key with its optional range end, and the command. Raises: ArgumentsError."""
    _, keys = parse_flags(_before_dashes(words), tuple(options.flags.values()))
    command = list(words[words.index("--") + 1 :]) if "--" in words else []
    if "--" in words and not command:
        raise ArgumentsError("bad number of arguments (found separator --, but no commands)")
    key = variables.get(_KEY, "")
    end = variables.get(_RANGE_END, "")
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
    """Run the command for one event. Raises: CtlError."""
    if not command:
        return
    variables = {
        b"ETCD_WATCH_REVISION": b"%d" % revision,
        b"ETCD_WATCH_EVENT_TYPE": b'"%b"' % _TYPES[event.type],
        b"ETCD_WATCH_KEY": go_quote_bytes(event.kv.key),
        b"ETCD_WATCH_VALUE": go_quote_bytes(event.kv.value),
    }
    from etcdpy.cli.etcdctl.process import children

    code, reason = children.run(command, variables)
    if code:
        shown = " ".join(map(go_quote, command))
        print(f"command [{shown}] error ({reason})", file=sys.stderr)
        raise CtlError("")


def _json(response: WatchResponse) -> dict[str, object]:
    return {
        "Header": header_object(response.header),
        "Events": response.events,
        "CompactRevision": response.compact_revision,
        "Canceled": response.canceled,
        "Created": response.created,
    }


def _lines(response: WatchResponse, output: Output) -> Lines:
    for event in response.events:
        yield _TYPES[event.type]
        if event.prev_kv is not None:
            yield output.pair(event.prev_kv)
        yield output.pair(event.kv)


def _fields(response: WatchResponse) -> Lines:
    yield from header_fields(response.header)
    for event in response.events:
        yield b'"Type" : ' + _TYPES[event.type]
        if event.prev_kv is not None:
            yield from pair_fields(event.prev_kv, b"Prev")
        yield from pair_fields(event.kv)

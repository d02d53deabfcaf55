"""Undoes the accidents of one seed on a real member, and compares it with the intact history."""

import base64
import json
import os
import re
import shlex
from collections import Counter
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from random import Random
from typing import NamedTuple
from urllib.parse import quote

from etcdpy.base.go.gotext import escape_unprintable
from etcdpy.base.levels import LATEST
from etcdpy.cli.etcdctl.output.terminal import printable
from tests.harness.client import Connection
from tests.harness.process import Kind, Member
from tests.integration.undo.accidents import WRITES, write_history
from tests.integration.undo.history import LENGTH_S, Accident, History, Stored
from tests.integration.undo.shell import Output, Shell

#: A restore sends the remaining TTL, so a v2 expiration moves by the time that its request takes.
EXPIRY_TOLERANCE_S = 12
_COMMAND = re.compile(
    r"  (?:ETCDCTL_API=(\d) )?etcdctl restore .*--(?:deleted|overwritten)[ =](\d+)(?:\.\.(\d+))?"
)
_ROW = re.compile(
    r"(?P<time>\S+) +v(?P<api>\d) +(?P<revision>\S+) +--(?:rev|index) (?P<before>\d+) +"
    r"(?P<action>put   |delete)  (?P<keys>.*)"
)
_WRITES = [kind.__name__ for kind in WRITES]
#: The guide says that accidents with at most this many keys may not be suggested.
_EVERYDAY_KEYS_MAX = {"overwrite_values": 2, "delete_keys": 1}
FOUND_IN_ROWS = "accidents that look like everyday use, and were found in the rows"


class Listed(NamedTuple):
    """A command that `backup log` lists, after the line that describes it."""

    description: str
    line: str
    api: int
    positions: range


@dataclass
class Result:
    seed: int
    failures: list[str] = field(default_factory=list)
    counts: Counter[str] = field(default_factory=Counter)
    transcript: list[str] = field(default_factory=list)


def check_seed(
    seed: int, directory: Path, shell: Shell, *, level: int = LATEST, has_recipe: bool = False
) -> Result:
    """With `has_recipe`, wrong writes are undone with `--overwrite`, as 0.3.0's guide says."""
    history, applications = write_history(seed, directory / "backups", level)
    roots = {api: application.root for api, application in applications.items()}
    with Member(Kind.ETCDPY, directory / "member") as member:
        operator = _Operator(Result(seed), directory, shell, member)
        operator.start_member()
        commands = {}
        for accident in history.accidents:
            operator.result.transcript.append(f"accident: {accident}")
            if has_recipe and accident.kind in _WRITES:
                commands[_recipe(accident, roots[accident.api])] = None
            else:
                lines = operator.find_commands(accident, roots[accident.api], history)
                commands.update(dict.fromkeys(lines))
        for line in operator.random.sample(list(commands), len(commands)):
            operator.paste(line)
        with member.connect() as connection:
            for api in applications:
                found = _read_v3(connection) if api == 3 else _read_v2(connection, history.names[2])
                operator.compare(api, found, history)
    return operator.result


def _recipe(accident: Accident, root: bytes) -> str:
    moment = f"{'--rev' if accident.api == 3 else '--index'} {accident.positions[0] - 1}"
    prefix = shlex.quote(os.fsdecode(root))
    return (
        f"ETCDCTL_API={accident.api} etcdctl restore {prefix} --from backups --overwrite {moment}"
    )


class _Operator:
    """Knows the application's prefix, and recognizes an accident in the list by its range."""

    def __init__(self, result: Result, directory: Path, shell: Shell, member: Member) -> None:
        self.result, self.random = result, Random(f"operator {result.seed}")
        self._directory, self._shell, self._member = directory, shell, member
        self._shell_name = self.random.choice(["sh", "bash"])
        self._variables = self.random.choice([{}, {"ETCDCTL_API": "2"}, {"ETCDCTL_API": "3"}])
        self._variables["ETCDCTL_ENDPOINTS"] = member.client_url
        self._types_root = self.random.random() < 0.7
        self._lists: dict[bytes, list[Listed]] = {}
        self._unlisted: list[Accident] = []
        self._required: set[tuple[int, bytes]] = set()  # keys that must not be skipped, by API
        self._skips: dict[int, list[str]] = {2: [], 3: []}

    def start_member(self) -> None:
        """Start the member with the damaged state."""
        member = self._member
        words = ["etcdpy", "restore", "backups", f"--name={member.name}"]
        words += [f"--data-dir={member.data_dir}", f"--initial-cluster={member.initial_cluster}"]
        words += [f"--initial-advertise-peer-urls={member.peer_url}"]
        output = self._shell.run(self._directory, words, {})
        assert output.code == 0, output
        member.start()

    def find_commands(self, accident: Accident, root: bytes, history: History) -> list[str]:
        """Return the first listed command that covers most of an accident, or the guide's own."""
        damaged, intact = history.damaged.read(accident.api), history.intact.read(accident.api)
        if all(damaged.get(key) == intact[key] for key in filter(accident.hits, intact)):
            self.result.counts["accidents that left no damage"] += 1
            return []
        self.result.counts["accidents"] += 1
        self.result.counts[f"accidents: {accident.kind}"] += 1
        flag = "--overwritten" if accident.kind in _WRITES else "--deleted"
        best, best_count = None, 0
        for one in self._list(root if self._types_root else b"*"):
            covered_count = sum(position in one.positions for position in accident.positions)
            if one.api == accident.api and flag in one.line and covered_count > best_count:
                best, best_count = one, covered_count
        is_everyday = len(accident.keys) <= _EVERYDAY_KEYS_MAX.get(accident.kind, 0)
        if is_everyday and best_count < len(accident.positions):
            self.result.counts[FOUND_IN_ROWS] += 1
            self._required |= {(accident.api, key) for key in _damaged_only_by(accident, history)}
            return [self._command_from_rows(accident, key, flag) for key in sorted(accident.keys)]
        if best is None:
            self._unlisted.append(accident)
            return []
        if "already undone" in best.description.lower():
            self.result.counts["accidents listed as undone, whose command is not run"] += 1
            return []
        return [best.line]

    def _command_from_rows(self, accident: Accident, key: bytes, flag: str) -> str:
        """Follow the guide's section "One key", which needs only the key and the time."""
        prefix = key.partition(b"\0")[0]  # no argument can hold that byte
        if accident.api == 2 and prefix != key:
            prefix = prefix[: prefix.rfind(b"/") + 1]
        name = escape_unprintable(key.decode(errors="backslashreplace"))
        # The command drops a final asterisk.
        lines = self._log(prefix + b"*" * prefix.endswith(b"*")).stdout.split("\n")
        rows = [
            row
            for row in filter(None, map(_ROW.fullmatch, lines))
            if int(row["api"]) == accident.api and f"{row['keys']} (".startswith(f"{name} (")
        ]
        wrong = [
            row
            for row in rows
            if round(datetime.fromisoformat(row["time"]).timestamp() * 1000) in accident.times_ms
            and (row["action"] == "delete") == (flag == "--deleted")
        ]
        assert wrong, f"{accident} has no row for {key!r}"
        number = wrong[0]["revision"] if accident.api == 3 else int(wrong[0]["before"]) + 1
        words, typed = ["--from", "backups", flag, str(number)], os.fsdecode(prefix)
        words += ["--overwrite"] * (rows[-1] in wrong[1:])
        words = [*words, "--", typed] if typed.startswith("-") else [typed, *words]
        return f"ETCDCTL_API={accident.api} etcdctl restore {shlex.join(words)}"

    def _log(self, prefix: bytes) -> Output:
        words = ["etcdpy", "backup", "log", f"--since={2 * LENGTH_S}s", "--", "backups"]
        output = self._shell.run(self._directory, [*words, os.fsdecode(prefix)], {})
        self.result.transcript += [f"$ backup log {prefix!r}", output.stdout, output.stderr]
        assert output.code == 0, output.stderr
        return output

    def _list(self, prefix: bytes) -> list[Listed]:
        if prefix not in self._lists:
            lines = self._log(prefix).stderr.split("\n")
            self._lists[prefix] = [
                Listed(before, line, int(m[1] or 3), range(int(m[2]), int(m[3] or m[2]) + 1))
                for before, line in zip(["", *lines], lines, strict=False)
                if (m := _COMMAND.match(line))
            ]
        return self._lists[prefix]

    def paste(self, line: str) -> None:
        """Run a command, and remember the keys that it names as skipped."""
        output = self._shell.paste(self._directory, self._shell_name, line, self._variables)
        self.result.transcript += [f"{self._shell_name}$ {line}", output.stderr + output.stdout]
        skips = [one for one in output.stdout.split("\n") if one.startswith("!")]
        self._skips[2 if "ETCDCTL_API=2 " in line else 3] += skips
        self.result.counts["lines that name a skipped key"] += len(skips)
        if "Traceback" in output.stderr or (output.code and not skips):
            self.result.failures.append(f"{line.strip()} failed: {output.stderr.strip()[-300:]}")

    def compare(self, api: int, found: dict[bytes, Stored], history: History) -> None:
        """Record each key that differs from the intact history."""
        damaged, intact = history.damaged.read(api), history.intact.read(api)
        leases = {lease.id for lease in history.damaged.store.leases}
        counts = self.result.counts
        left = [key for key, wanted in intact.items() if not _is_same(found.get(key), wanted)]
        for accident in (one for one in self._unlisted if one.api == api):
            if any(map(accident.hits, left)):
                counts["accidents not listed"] += 1
                self.result.failures.append(f"{accident} is not listed")
            else:
                counts["accidents that only another's command undid"] += 1
        for key in sorted({*found, *intact}):
            actual, wanted = found.get(key), intact.get(key)
            was_damaged = not _is_same(damaged.get(key), wanted)
            is_untouched = _is_same(actual, damaged.get(key))
            # One accident's command may skip a key that the other's then writes.
            was_hit_twice = sum(one.api == api and one.hits(key) for one in history.accidents) > 1
            may_be_skipped = (is_untouched or was_hit_twice) and (api, key) not in self._required
            if _is_same(actual, wanted):
                counts["keys restored"] += was_damaged
            elif wanted and wanted.lease not in leases and actual == Stored(wanted.value):
                counts["keys restored without their revoked lease"] += 1
            elif may_be_skipped and self._is_skipped(api, key):
                counts["keys that differ and are named as skipped"] += 1
            else:
                self.result.failures.append(
                    f"v{api} {key!r} is {actual}, not {wanted}; before the undo: {damaged.get(key)}"
                )

    def _is_skipped(self, api: int, key: bytes) -> bool:
        name = printable(key.replace(b"\\", b"\\\\")).replace(": skipped", r"\x3a skipped")
        return any(line.startswith(f"! {name}: skipped") for line in self._skips[api])


def _damaged_only_by(accident: Accident, history: History) -> set[bytes]:
    """An earlier deletion does not count, because a program has written the key again since."""
    others = [
        one
        for one in history.accidents
        if one is not accident
        and one.api == accident.api
        and (one.kind in _WRITES or one.positions[-1] > accident.positions[0])
    ]
    return {key for key in accident.keys if not any(one.hits(key) for one in others)}


def _is_same(one: Stored | None, other: Stored | None) -> bool:
    if one is None or other is None:
        return one is other
    return one[:2] == other[:2] and abs(one.expires_s - other.expires_s) < EXPIRY_TOLERANCE_S


def _read_v3(connection: Connection) -> dict[bytes, Stored]:
    everything = json.dumps({"key": "AA==", "range_end": "AA=="})
    return {
        base64.b64decode(pair["key"]): Stored(
            base64.b64decode(pair.get("value", "")), int(pair.get("lease", 0))
        )
        for pair in connection.request("POST", "/v3/kv/range", everything).json().get("kvs", [])
    }


def _read_v2(connection: Connection, names: set[bytes]) -> dict[bytes, Stored]:
    """Read each name, because a listing omits hidden keys and replaces invalid UTF-8."""
    found = {}
    for name in names:
        response = connection.request("GET", f"/v2/keys{quote(name.rstrip(b'/'))}")
        assert response.status in (200, 404), response
        if node := response.json().get("node"):
            expiration = node.get("expiration")
            expires_s = datetime.fromisoformat(expiration).timestamp() if expiration else 0
            found[name] = Stored(None if node.get("dir") else node["value"].encode(), 0, expires_s)
    return found

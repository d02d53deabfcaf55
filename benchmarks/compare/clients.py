"""Builds and runs the Go program that has the clients and simulates their links."""

import contextlib
import hashlib
import json
import select
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tests.harness import go
from tests.harness.certificates import Pair
from tests.harness.process import ROOT, Member, ServerError, tied_to_parent

_SOURCES = sorted(Path(__file__).parent.glob("*.go"))
_DIGEST = hashlib.sha256(b"".join(source.read_bytes() for source in _SOURCES)).hexdigest()
#: Named after its sources: a program from another commit would ignore the fields that it lacks.
PROGRAM = ROOT / "build" / f"compare-clients-{_DIGEST[:12]}"


def build() -> None:
    """Compile the program, unless it exists."""
    if not PROGRAM.exists():
        go.build(_SOURCES[0], PROGRAM, *_SOURCES[1:])


class Client(contextlib.AbstractContextManager["Client"]):
    """One process of the program.  `main.go` describes its input and output."""

    def __init__(
        self, role: str, members: Sequence[Member], ca: Path, pair: Pair, *options: str
    ) -> None:
        self.role = role
        files = f"-ca={ca}", f"-cert={pair.cert}", f"-key={pair.key}"
        words = [str(PROGRAM), *files, *options, role, *(one.client_url for one in members)]
        # Unbuffered, so that `select` sees every line that has not been read.
        self._process = subprocess.Popen(
            tied_to_parent(words), bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        self.pid = self._process.pid

    def proceed(self) -> None:
        """Send the line that the process waits for."""
        assert self._process.stdin is not None
        with contextlib.suppress(BrokenPipeError):  # reading reports that it has exited
            self._process.stdin.write(b"\n")

    def read(self, deadline_s: float) -> dict[str, Any]:
        """Return the next line of output.  Raises: ServerError if none comes in time."""
        assert self._process.stdout is not None
        if not select.select([self._process.stdout], [], [], deadline_s)[0]:
            raise ServerError(f"the client {self.role} did not report within {deadline_s:g} s")
        if not (line := self._process.stdout.readline()):
            raise ServerError(f"the client {self.role} has exited")
        return json.loads(line)

    def __exit__(self, *_: object) -> None:
        with self._process:
            self._process.kill()

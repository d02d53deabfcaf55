"""The machine of a reader of the manual, who runs its curl scripts from cron and a terminal.

Only the scripts' default address and their pauses are changed.
"""

import json
import os
import pty
import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from tests.harness.process import wait_until
from tests.style.blocks import Machine, Process, get_block
from tests.style.files import ROOT

PAGE = "docs/guides/scripts.md"
CURL_GUIDE = "docs/guides/curl.md"
ELECTION_GUIDE = "docs/guides/election.md"
FOLDER = ROOT / "examples/curl"
SCRIPTS = sorted(path.name for path in FOLDER.glob("*.sh"))
DEADLINE_S = 60
URLS = "raw=http://127.0.0.1:2379/v2/raw keys=http://127.0.0.1:2379/v2/keys\n"
CRON_ENVIRONMENT = {"PATH": "/usr/bin:/bin", "SHELL": "/bin/sh"}
#: A value with characters that are special in the shell, a form, JSON or a listing.
VALUE = '@{"msg":"say \\"hi\\""} it\'s C:\\new\n1+1 & 100% $HOME'
#: A job that is a script. Its child does the work, and needs the file `done` even to stop.
JOB = """echo $$ >> groups
sh -c 'trap "echo stopping >> log" TERM; echo start >> log
    until [ -e done ]; do sleep 0.05; done; echo end >> log' 2>/dev/null
:
"""

MARKS = [
    pytest.mark.skipif(
        not all(shutil.which(name, path=CRON_ENVIRONMENT["PATH"]) for name in ("curl", "setsid")),
        reason="needs curl and setsid",
    ),
]


class Reader(Machine):
    """A machine on which the guide's scripts are saved outside the working directory."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.scripts = directory / "my bin"
        self.scripts.mkdir()
        self._terminals: list[tuple[subprocess.Popen, int]] = []
        for name in SCRIPTS:
            copy = Path(shutil.copy(FOLDER / name, self.scripts))
            copy.write_text(self.localize(copy.read_text()))
        (directory / "job.sh").write_text(JOB)
        self.define("sleep() { command sleep 0.05; }")

    def define(self, function: str) -> None:
        with (self.scripts / "v2.sh").open("a") as file:
            file.write(function + "\n")

    def define_in_guard(self, function: str) -> None:
        with (self.scripts / "lock-guard.sh").open("a") as file:
            file.write(function + "\n")

    def start_member(self) -> None:
        self.member = self.serve("exec etcdpy")

    def cron(self, line: str) -> Process:
        """Run a line without a terminal, input or environment. `$$` is its process group."""
        line = re.sub(rf"\b({'|'.join(SCRIPTS)})", r"'my bin'/\1", line)
        log = self.directory / f"cron{len(self._processes)}.log"
        self._processes.append(Process(self.localize(line), log, CRON_ENVIRONMENT))
        return self._processes[-1]

    def terminal(self, shell: str, line: str) -> int:
        """Type a line into an interactive shell, and return the terminal's keyboard."""
        keyboard, device = pty.openpty()
        process = subprocess.Popen(
            ["env", "--default-signal", "setsid", "--ctty", "bash", "--norc", "--noediting", "-i"],
            cwd=self.directory,
            env={**CRON_ENVIRONMENT, "HISTFILE": ""},
            stdin=device,
            stdout=device,
            stderr=device,
        )
        os.close(device)
        self._terminals.append((process, keyboard))
        os.write(keyboard, f"{shell} 'my bin'/{line}\n".encode())
        return keyboard

    def example(self, fragment: str) -> Process:
        return self.cron(get_block(PAGE, fragment).text)

    def curl(self, arguments: str) -> str:
        return self.run(f"{URLS}curl -s {arguments}")

    def get(self, key: str) -> dict:
        return json.loads(self.curl(f"$keys{key}"))

    def put(self, key: str, value: str) -> int:
        write_out = "-w '%header{x-etcd-modified-index}'"
        body = f"--data-raw {shlex.quote(value)}"
        return int(self.curl(f"-f $raw{key} -XPUT {body} {write_out}"))

    def read(self, name: str) -> str | None:
        path = self.directory / name
        return path.read_text() if path.exists() else None

    def wait_for_file(self, name: str, text: str) -> None:
        wait_until(lambda: self.read(name) == text, DEADLINE_S, f"{text!r} in {name}")

    def wait_for_renewals(self, key: str) -> None:
        index = self.get(key)["node"]["modifiedIndex"]
        wait_until(
            lambda: self.get(key)["node"]["modifiedIndex"] > index + 5, DEADLINE_S, "renewals"
        )

    def close(self) -> None:
        (self.directory / "done").touch()  # ends the jobs, which have their own sessions
        for process, keyboard in self._terminals:
            os.close(keyboard)
            with suppress(subprocess.TimeoutExpired):
                process.wait(5)
            process.kill()
            process.wait()
        super().close()
        # pytest deletes the directory next. A job that has not seen `done` by then would never end.
        wait_until(lambda: not self.has_processes(), DEADLINE_S, "the jobs to end")

    def is_running(self, program: str) -> bool:
        return any(
            process.info["cwd"] == str(self.directory) and program in process.info["cmdline"]
            for process in psutil.process_iter(["cwd", "cmdline"], ad_value=())
        )

    def has_processes(self) -> bool:
        directories = (process.info["cwd"] for process in psutil.process_iter(["cwd"]))
        return str(self.directory) in directories


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[Reader]:
    """A reader's machine on which no member runs yet."""
    machine = Reader(tmp_path)
    yield machine
    machine.close()


@pytest.fixture
def reader(machine: Reader) -> Reader:
    machine.start_member()
    return machine

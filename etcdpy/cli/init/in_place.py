"""`etcdpy run`: starts the member of a machine's folder, with all of its files in that folder."""

import os
import sys
from pathlib import Path
from typing import Final

from etcdpy.cli.common.command import Command, Invocation
from etcdpy.cli.init.machine_folder import read_settings
from etcdpy.cli.init.templates import SECRETS, STATE, TOKEN


def _run(invocation: Invocation) -> int:
    folder = Path(invocation.argument).absolute()
    settings = {"ETCD_DATA_DIR": f"{STATE}/data"} | read_settings(folder)
    local = {name: _localize(value, folder) for name, value in settings.items()}
    # The same interpreter and script, without the command's words.
    word_count = len(sys.argv) - 1
    program = sys.orig_argv[1 : len(sys.orig_argv) - word_count]
    os.execve(sys.executable, [sys.executable, *program], os.environ | local)


def _localize(value: str, folder: Path) -> str:
    if value == TOKEN:
        return str(folder / "token")
    for installed in (SECRETS, STATE):
        if value.startswith(f"{installed}/"):
            return f"{folder}{value.removeprefix(installed)}"
    return value


COMMAND: Final = Command(
    name="run",
    argument_name="FOLDER",
    about=(
        "Start the member of a machine's folder from etcdpy init, without root or systemd. Its\n"
        "settings are in FOLDER/etcdpy.env, and its data is in FOLDER/data."
    ),
    example="trial/127.0.0.1",
    flags=(),
    run=_run,
)

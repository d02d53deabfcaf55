"""Prints what the etcdpy on `PYTHONPATH` makes of each case on stdin, without starting a member.

A case has `keywords`, or `flags` with optional `variables` and the bytes of a `file` in Latin-1.
An outcome has the settings or the error, the exit code, the output and the log lines.
"""

import io
import json
import logging
import sys
from contextlib import nullcontext, redirect_stderr, redirect_stdout
from datetime import timedelta
from pathlib import Path

from etcdpy.cli import main
from etcdpy.exceptions import ConfigError
from etcdpy.server.embedded.settings import make_config, parse_settings


class Printing(logging.Handler):
    def emit(self, record):
        message = record.getMessage()
        if not message.startswith("etcdpy Version:"):  # it differs in each release
            print(record.name, record.levelname, message)


def show(config, backup=None):
    print("settings:", sorted(one for one in vars(config).items() if one[0] not in sys.argv))
    return 0


def run(case):
    if "keywords" not in case:
        Path("etcd.yml").write_bytes(case.get("file", "").encode("latin-1"))
        return main._run_member_command(case["flags"], case.get("variables", {}))
    try:
        keywords = eval(case["keywords"], {"timedelta": timedelta})
        return show(make_config(parse_settings(keywords)))
    except ConfigError as error:
        return str(error)


def outcome_of(case):
    with redirect_stdout(io.StringIO()) as output, redirect_stderr(io.StringIO()) as errors:
        result = run(case)
    return result, output.getvalue(), errors.getvalue()


if __name__ == "__main__":  # the arguments are the settings to leave out
    sys.argv[0] = "etcd"  # errors name the command that was typed
    main._start = show
    main.find_default_host = lambda: "127.0.0.9"
    main.logs.setup = main.log_outputs.setup = lambda *arguments, **options: None
    main.log_outputs.deferring_lines = nullcontext
    logging.basicConfig(level=logging.INFO, handlers=[Printing()])
    print(json.dumps([outcome_of(case) for case in json.load(sys.stdin)]))

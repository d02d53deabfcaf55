"""Flags, variables, files and keywords give the same settings or error as on the last release."""

import json
import os
import re
import subprocess
import sys
from datetime import timedelta
from functools import cache, reduce
from pathlib import Path
from random import Random

import pytest

from etcdpy.server.settings.definitions import flag_to_env
from etcdpy.server.settings.renamed import SETTINGS
from tests.harness.process import ROOT
from tests.harness.releases import PREVIOUS, read_released, unpack_release

pytestmark = pytest.mark.slow

URL = "http://127.0.0.1:1"
#: Values by the name of their type. Each is also given to settings of other types.
TEXTS = {
    "number": ("0", "1", "010", "0x10", "1e3", "1_000", "-1", "+5", "1.5", str(2**32), str(2**64)),
    "boolean": ("true", "F", "0", "yes", "Off"),
    "duration": ("5s", "1h30m", "0s", "-1s", "7d", "5"),
    "URL list": (URL, f"{URL},{URL}2", "http://0.0.0.0:1", "http://a:1", "a:1", "http://\udcff"),
    "text": ("", "a", "a,a", " a ", '"a"', "é", "\udcff", "*", f"a={URL}, b={URL}2", "WARNING"),
    "other": ("existing", "exit", "on", "gone", "zap", "restore", "TLS1.3", "3.5.0", "revision"),
    "list of feature gates": ("AllAlpha=true", "LeaseCheckpointPersist=1", "PriorityRequest=2"),
}
OBJECTS = (None, True, 0, 8, -1, 1e3, 1.5, b"a", [], [URL], {"a": URL}, timedelta(seconds=2))
#: Fields that are left out, because they have a new default, or are new and have no flag.
CHANGED = []
#: Settings that get no generated values, because they now allow other values than they did.
REDEFINED = []
ALL_TEXTS = [text for texts in TEXTS.values() for text in texts]


def file_case(data):
    return {"flags": ["--config-file=etcd.yml"], "file": data.decode("latin-1")}


def cases_of(pairs, random):
    """Return the same settings as flags, variables, a file and keywords."""
    lines = []
    keywords = {}
    for row, text in pairs:
        value = random.choice((text, text, json.dumps(text), f"[{text}]"))
        lines.append(
            reduce(lambda inner, key: f"{{{key}: {inner}}}", row.key.split(".")[::-1], value)
        )
        keywords[row.flag.replace("-", "_")] = random.choice((text, random.choice(OBJECTS)))
    return [
        {"flags": [f"--{row.flag}={text}" for row, text in pairs]},
        {"flags": [], "variables": {flag_to_env(row.flag): text for row, text in pairs}},
        file_case("\n".join(line[1:-1] for line in lines).encode(errors="surrogateescape")),
        {"keywords": repr(keywords).replace("datetime.", "")},
    ]


def generated_cases(rows, seed):
    random = Random(seed)

    def fitting(row):
        return row, random.choice(TEXTS.get(row.value_type.name, ALL_TEXTS))

    for row in rows:
        yield from cases_of([(row, random.choice(ALL_TEXTS))], random)
        others = random.sample(rows, random.randrange(4))
        yield from cases_of([*map(fitting, (row, *others))], random)


def differences(cases, added, directory):
    def outcomes(sources):
        command = [sys.executable, "-P", Path(__file__).with_name("outcomes.py"), *added]
        environment = {**os.environ, "PYTHONPATH": str(sources), "PYTHONHASHSEED": "0"}
        given = json.dumps(cases).encode()
        output = subprocess.check_output(command, input=given, cwd=directory, env=environment)
        # A message may name a page of the manual, which is installed beside the program.
        return json.loads(re.sub(r'[^\s"]*docs/', "", output.decode()))

    rows = zip(cases, outcomes(unpack_release(PREVIOUS)), outcomes(ROOT), strict=True)
    return [(case, before, now) for case, before, now in rows if before != now]


@cache
def list_previous_settings():
    code = "from etcdpy.server.settings.renamed import SETTINGS; print(*SETTINGS)"
    command = [sys.executable, "-c", code]
    return subprocess.check_output(command, cwd=unpack_release(PREVIOUS), text=True).split()


@pytest.mark.heavy
@pytest.mark.parametrize("seed", range(5))
def test_settings_and_errors_are_those_of_the_previous_release(seed, tmp_path):
    example = read_released(PREVIOUS, "config.example.yml")
    names = list_previous_settings()
    rows = [row for name, row in SETTINGS.items() if name in names]
    assert len(rows) == len(names)
    added = [row.name for row in SETTINGS.values() if row not in rows]
    compared = [row for row in rows if row.name not in REDEFINED]
    cases = [file_case(example), *generated_cases(compared * 2, seed)]
    assert differences(cases, added + CHANGED, tmp_path)[:3] == []

"""Reads and writes the v2 recordings in `keys.jsonl`.

Each line is a JSON object. A scenario's lines are consecutive, and `step` counts from 1. The
responses come from etcd 3.5.16, or from 3.4.23 once a directory is updated. A line without a
response is a new request that `record` has not run yet.

| `op` | fields | meaning |
|---|---|---|
| absent | `request`, `response` | a request on a connection of its own |
| `watch_open` | `id`, `request`, `response` | complete once the head arrives; the body stays open |
| `watch_collect` | `id`, `response` | the events since the last one, and whether the body ended |
| `watch_close` | `id` | the client closes |
| `repeat` | `count`, `request`, `response` | `{i}` in the body counts from 0; the last response |
| `sleep` | `seconds` | wait |

`body` of a response is parsed JSON or raw text; `body_raw` has the exact text where bytes matter;
`unordered` marks steps whose `nodes` come in any order. `normalising` replaces the varying values.
"""

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

KEYS = Path(__file__).with_name("keys.jsonl")

#: One scenario for each kind of request and watch, and for expiry. All setups share the code that
#: parses requests and writes responses, which replays every recording elsewhere. This selection is
#: therefore enough for setups that differ only in storage or transport.
EACH_KIND = (
    "set_get_delete",
    "head_requests",
    "methods",
    "compare_and_delete",
    "cas_both_conditions",
    "directories",
    "post_in_order",
    "bad_forms",
    "refresh_semantics",
    "expiry_order",
    "key_redirects",
    "quorum_reads",
    "watch_one_shot",
    "watch_wait_index",
    "watch_stream",
)

Step = dict[str, Any]
Scenarios = dict[str, list[Step]]


def load(path: Path = KEYS) -> Scenarios:
    """Return the scenarios of a file, in its order."""
    scenarios: Scenarios = {}
    for line in path.read_text("ascii").splitlines():
        step: Step = json.loads(line)
        scenarios.setdefault(step["scenario"], []).append(step)
    return scenarios


def has_sleep(steps: Iterable[Step]) -> bool:
    """Return whether a scenario waits for time to pass on the server."""
    return any(step.get("op") == "sleep" for step in steps)


def render(step: Step) -> str:
    """Return a step as its line; equal lines mean equal values and equal field order."""
    return json.dumps(step, ensure_ascii=True, separators=(",", ":"))


def save(scenarios: Iterable[list[Step]], path: Path) -> None:
    """Write scenarios as a file."""
    lines = [render(step) + "\n" for steps in scenarios for step in steps]
    path.write_text("".join(lines), "ascii")

"""Compares responses with the v2 recordings, allowing for the installed etcd's version."""

import re
from itertools import takewhile

from tests.conformance import transcript
from tests.conformance.transcript import Step
from tests.harness.reference import Trait, lacks


def updates_directory(step: Step) -> bool:
    return bool(re.search(r'"action":"update","node":\{[^}]*"dir":true', transcript.render(step)))


def with_long_escapes(step: Step) -> Step:
    """Return a step as older Go versions encode it, with two control characters in long form."""
    response = step.get("response", {})
    raw = response.get("body_raw", "")
    if r"\b\f" not in raw:
        return step
    raw = raw.replace(r"\b\f", r"\u0008\u000c")
    headers = response["headers"] | {"Content-Length": str(len(raw.encode()))}
    return step | {"response": response | {"headers": headers, "body_raw": raw}}


def of_this_etcd(steps: list[Step]) -> list[Step]:
    """Return a recording adapted to the etcd on the PATH, up to the first unsupported step."""
    if lacks(Trait.DIRECTORY_UPDATES):
        return list(takewhile(lambda step: not updates_directory(step), steps))
    if lacks(Trait.NEW_GO):
        return [with_long_escapes(step) for step in steps]
    return steps


def compare(expected: list[Step], found: list[Step]) -> None:
    """Fail on the first step that differs, showing both versions of it."""
    for want, got in zip(expected, found, strict=True):
        want_line = transcript.render(want)
        got_line = transcript.render(got)
        assert got_line == want_line, f"step {want['step']} of {want['scenario']}"

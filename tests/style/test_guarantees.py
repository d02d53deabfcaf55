"""Every guarantee in the manual is shown by tests, of which `make test` runs one."""

import re
from importlib import import_module

from tests.harness.process import Kind
from tests.simulation.whole.launch import QUICK_SCENARIOS
from tests.style.files import ROOT

_PAGE = ROOT / "docs/reference/guarantees.md"
_EVIDENCE = ROOT / "docs/internals/evidence.md"
_SCENARIOS = "simulation/whole/directed/"
#: With one of these markers, `make test` leaves a test out, at least on some machines.
_LEFT_OUT = {"slow", "heavy", "soak", "acceptance", "live", "needs", "skip", "skipif", "xfail"}
#: A module that skips tests itself, or uses these helpers, may need root or another program.
_MAY_SKIP = re.compile(r"pytest\.skip\(|importorskip|\b(loop_disk|pid_one|tests\.deploy)\b")


def _list_citations() -> dict[str, list[list[str]]]:
    """Return the path and the function of each cited test, by guarantee."""
    sections = (part.split("\n", 1) for part in _EVIDENCE.read_text().split("\n## ")[1:])
    return {
        heading: [name.split("::") for name in re.findall(r"`([^`]+)`", body)]
        for heading, body in sections
    }


def _is_quick_case(case) -> bool:
    values = getattr(case, "values", case)
    return _LEFT_OUT.isdisjoint(mark.name for mark in getattr(case, "marks", ())) and not any(
        value is Kind.ETCD for value in (values if isinstance(values, tuple) else [values])
    )


def _is_quick(path: str, function: str) -> bool:
    name = path.removesuffix(".py")
    if path.startswith(_SCENARIOS):
        return f"{name.removeprefix(_SCENARIOS)}.{function}" in QUICK_SCENARIOS
    if path.startswith(("acceptance/", "deploy/")):
        return False
    if _MAY_SKIP.search((ROOT / "tests" / path).read_text()):
        return False
    module = import_module(f"tests.{name.replace('/', '.')}")
    marks = getattr(module, "pytestmark", [])
    marks = marks if isinstance(marks, list) else [marks]
    marks = marks + getattr(getattr(module, function), "pytestmark", [])
    return _LEFT_OUT.isdisjoint(mark.name for mark in marks) and all(
        any(map(_is_quick_case, mark.args[1])) for mark in marks if mark.name == "parametrize"
    )


def test_every_guarantee_is_shown_by_a_test_that_exists() -> None:
    for guarantee, tests in _list_citations().items():
        assert tests, guarantee
        for path, function in tests:
            source = (ROOT / "tests" / path).read_text()
            assert re.search(rf"^(?:async )?def {function}\(", source, re.MULTILINE), function


def test_make_test_runs_a_test_of_every_guarantee() -> None:
    cited = _list_citations()
    assert [one for one in cited if not any(_is_quick(*test) for test in cited[one])] == []


def test_the_evidence_lists_every_guarantee() -> None:
    guarantees = re.findall(r"^### (.+)", _PAGE.read_text(), re.MULTILINE)
    assert guarantees
    assert [*_list_citations()] == guarantees

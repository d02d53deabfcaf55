"""The documentation names all flags, and only make targets and paths that exist."""

import re
from pathlib import Path

import pytest

from etcdpy.server.settings import sources
from etcdpy.server.settings.flags.ignored import NO_EFFECT_FLAGS
from etcdpy.server.settings.renamed import GATES, NEW_NAMES
from tests.conformance import differences
from tests.style.files import ROOT, make_targets, name_of, prose_files, text_files

CONFIGURATION = ROOT / "docs/reference/configuration.md"
RARE_DIFFERENCES = ROOT / "tests/conformance/reasons.md"

#: Directories that exist only on one person's machine.
_PERSONAL = re.compile(r"(?<![\w.:/-])/(?:home|root|work|Users)/\w")
_LINK = re.compile(r"\]\((?!https?://|#)([^)#]+)")
_TARGET = re.compile(r"\bmake ((?:[a-z][a-z-]* ?)+)")


def test_every_old_flag_is_documented() -> None:
    text = CONFIGURATION.read_text()
    assert [flag for flag in sources.IGNORED_FLAGS if f"`-{flag}`" not in text] == []


def test_every_flag_without_effect_is_documented() -> None:
    text = CONFIGURATION.read_text()
    assert [flag for flag in NO_EFFECT_FLAGS if f"`--{flag}`" not in text] == []


def test_every_new_name_and_feature_gate_is_documented() -> None:
    text = CONFIGURATION.read_text()
    names = [*(f"--{flag}" for flag in NEW_NAMES), *GATES]
    assert [name for name in names if f"`{name}`" not in text] == []


@pytest.mark.parametrize("path", prose_files(), ids=name_of)
def test_a_document_names_only_targets_that_exist(path: Path) -> None:
    targets = make_targets()
    quoted = "\n".join(re.findall(r"`[^`\n]+`", path.read_text()))
    for names in _TARGET.findall(quoted):
        assert set(names.split()) <= targets


def test_every_difference_that_the_comparisons_allow_is_documented() -> None:
    text = RARE_DIFFERENCES.read_text()
    assert [edge.reason for edge in differences.EDGES.values() if edge.reason not in text] == []


@pytest.mark.parametrize("path", prose_files(), ids=name_of)
def test_a_link_leads_to_a_file_of_the_project(path: Path) -> None:
    for link in _LINK.findall(path.read_text()):
        assert (path.parent / link).exists(), link


@pytest.mark.slow
def test_nothing_names_a_folder_of_one_machine() -> None:
    found = {
        name_of(path): match.group()
        for path in text_files()
        if (match := _PERSONAL.search(path.read_text(errors="replace")))
    }
    assert not found


def test_every_attack_in_the_table_is_tried_by_a_test_that_exists() -> None:
    text = (ROOT / "tests" / "security.md").read_text()
    rows = [line for line in text.splitlines() if line.startswith("| ") and "| Test |" not in line]
    named = [re.findall(r"`(test_\w+)`", row.rpartition(" | ")[2]) for row in rows]
    assert named
    assert all(named), [row for row, tests in zip(rows, named, strict=True) if not tests]
    there = {
        name
        for path in (ROOT / "tests").rglob("test_*.py")
        for name in re.findall(r"^ *(?:async )?def (test_\w+)\(", path.read_text(), re.MULTILINE)
    }
    assert {name for tests in named for name in tests} <= there

"""A message, a deployment file or a page names only pages and headings that exist."""

import re
from functools import cache
from pathlib import Path

import pytest

from tests.style.files import ROOT, name_of, prose_files

_SHIPPED_FOLDERS = ("etcdpy", "etcdpy_pytest", "deploy", "examples")
_COMPILED_SUFFIXES = {".pyc", ".so"}
#: A page of the manual, as a message or a comment names it, and its anchor.
_REFERENCE = re.compile(r"(?:\bdocs|{MANUAL})/([\w/-]+\.md)(?:#([\w-]+))?")
#: The target of a Markdown link, which is empty within a page, and its anchor.
_LINK = re.compile(r"\]\(((?:[\w./-]+\.md)?)(?:#([\w-]+))?\)")
_CODE_BLOCK = re.compile(r"^ *```.*?^ *```", re.MULTILINE | re.DOTALL)
_HEADING = re.compile(r"^#+ (.+)$", re.MULTILINE)
_PAGES = [
    *prose_files(),
    ROOT / "CHANGELOG.md",
    *sorted((ROOT / "deploy").rglob("*.md")),
    *sorted((ROOT / "tests/conformance").rglob("*.md")),
]


def _read_prose(page: Path) -> str:
    return _CODE_BLOCK.sub("", page.read_text())


@cache
def _find_anchors(page: Path) -> set[str]:
    """Return the anchors that MkDocs gives to the page's headings."""
    anchors = set()
    for heading in _HEADING.findall(_read_prose(page)):
        words = re.sub(r"[^\w\s-]", "", heading).strip().lower()
        anchors.add(re.sub(r"[-\s]+", "-", words))
    return anchors


def _exists(page: Path, anchor: str) -> bool:
    if not page.is_file():
        return False
    return not anchor or anchor in _find_anchors(page.resolve())


@pytest.mark.parametrize("folder", _SHIPPED_FOLDERS)
def test_a_shipped_file_names_only_pages_and_headings_that_exist(folder: str) -> None:
    missing = []
    for path in sorted((ROOT / folder).rglob("*")):
        if not path.is_file() or path.suffix in _COMPILED_SUFFIXES:
            continue
        for page, anchor in _REFERENCE.findall(path.read_text(errors="replace")):
            if not _exists(ROOT / "docs" / page, anchor):
                missing.append(f"{name_of(path)}: {page}#{anchor}")
    assert missing == []


def test_a_page_links_only_to_pages_and_headings_that_exist() -> None:
    missing = []
    for page in _PAGES:
        for link, anchor in _LINK.findall(_read_prose(page)):
            target = page.parent / link if link else page
            if not _exists(target, anchor):
                missing.append(f"{name_of(page)}: {link}#{anchor}")
    assert missing == []

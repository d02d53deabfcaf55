"""A name that the previous release's manual had is still in the manual, or in the changelog.

Most flags, variables, metrics, headers and paths are on only one page, so merging or cutting a page
can lose one unnoticed. If a name is gone from the product, the changelog must say so.
"""

import re

import pytest

from tests.harness.releases import PREVIOUS, list_released, read_released
from tests.style.files import ROOT

_USER_PAGE = re.compile(r"(README|SECURITY)\.md|docs/(?!internals/).*\.md")
_KINDS = {
    "flags": r"(?<![\w-])--[a-z][a-z0-9]*(?:-[a-z0-9]+)*",
    "variables": r"\bETCD(?:CTL|UTL|PY)?_[A-Z0-9_]*[A-Z0-9]",
    "metrics": r"\b(?:etcd|etcdpy|grpc|process)_[a-z0-9_]*[a-z0-9]\b",
    "headers": r"\bX-[A-Z][A-Za-z]*(?:-[A-Z][A-Za-z0-9]*)+",
    # An API's route up to where the key or the name begins, and the files of an installation.
    "paths": r"(?<![a-z./])/(?:v2/(?:stats/|auth/)?[a-z]+|v3[a-z]*(?:/[a-z]+)+"
    r"|(?:health|readyz|livez|metrics|version|debug|ui|config/local)\b"
    r"|(?:etc|opt|var|run)(?:/[a-z.]*[a-z])*/etcdpy(?:[./][a-z]+(?:-[a-z]+)*)*)",
}


@pytest.fixture(scope="module")
def previous_manual() -> str:
    pages = filter(_USER_PAGE.fullmatch, list_released(PREVIOUS))
    return "\n".join(read_released(PREVIOUS, page).decode() for page in pages)


@pytest.fixture(scope="module")
def current_manual() -> str:
    paths = [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")]
    pages = [path for path in paths if _USER_PAGE.fullmatch(str(path.relative_to(ROOT)))]
    return "\n".join(page.read_text() for page in (*pages, ROOT / "CHANGELOG.md"))


@pytest.mark.parametrize("kind", _KINDS)
def test_no_name_has_lost_its_documentation(kind, previous_manual, current_manual) -> None:
    previous = set(re.findall(_KINDS[kind], previous_manual))
    assert previous
    assert sorted(previous - set(re.findall(_KINDS[kind], current_manual))) == []

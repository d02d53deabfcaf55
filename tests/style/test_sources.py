"""Every `Source:` line cites something that a reader can find."""

import re

from tests.style.files import CODE, ROOT, name_of, python_files

#: A page and, optionally, a section number. A citation may continue on the next line.
_CITED = re.compile(r"spec/((?:v2/|v3/)?[A-Za-z0-9.-]+\.md)(?:,?[\s#]+sections? (\d+))?")
_FOLDERS = (".", "docs/internals", "tests/conformance")
_SOURCE = re.compile(r"\bSource: (.*)")
_PAGE = re.compile(r"(?<![\w:/.-])[\w./-]+\.md\b")
#: References outside the project: standards, the Raft papers, manual pages and other programs.
_EXTERNAL = re.compile(
    r"RFC \d|ITU-T|https://|Raft \((?:extended|thesis)\)|\w\(\d\)|\b(?:etcd|Go|gRPC|k8s)\b"
)


def test_cited_pages_and_sections_exist() -> None:
    cited = {
        (page, section, name_of(path))
        for path in python_files(*CODE)
        for page, section in _CITED.findall(path.read_text())
    }
    assert cited
    for page, section, name in sorted(cited):
        source = ROOT / "tests/conformance/spec" / page
        assert source.is_file(), f"{name} names {page}"
        if section:
            heading = re.compile(rf"^## {section}\b", re.MULTILINE)
            assert heading.search(source.read_text()), f"{name} names section {section} of {page}"


def test_every_source_line_names_an_existing_page_or_an_external_reference() -> None:
    unresolved = []
    for path in python_files("etcdpy"):
        for source in _SOURCE.findall(path.read_text()):
            pages = _PAGE.findall(source)
            exist = all(
                any((ROOT / folder / page).is_file() for folder in _FOLDERS) for page in pages
            )
            if not exist or not (pages or _EXTERNAL.search(source)):
                unresolved.append(f"{name_of(path)}: {source}")
    assert not unresolved

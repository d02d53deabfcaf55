"""Files written by `export` are streamed pair by pair; other files need the full parser."""

import tempfile
from pathlib import Path

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from etcdpy.cli.etcdctl.commands.edit.document_parser import load
from etcdpy.cli.etcdctl.commands.edit.export_reader import ExportFile
from etcdpy.cli.etcdctl.errors import CtlError
from tests.cli.etcdctl.commands.sample_documents import DATA, KEYS, lines


@pytest.mark.slow
@given(st.dictionaries(KEYS, DATA, max_size=4), st.booleans())
@example({b"k" * 5000: b"v", b"\xff": b"a\n b\n\nc\n", b": ": b"a\nb"}, False)
def test_streaming_returns_the_same_pairs_as_the_full_parser(
    pairs: dict[bytes, bytes], is_json: bool
) -> None:
    with tempfile.NamedTemporaryFile() as file:
        file.write(lines(pairs, is_json=is_json))
        file.flush()
        found = ExportFile(Path(file.name))
        for _ in range(2):
            parsed = load(lines(pairs, is_json=is_json)).pairs
            assert [(pair.key, pair.value) for pair in found] == sorted(parsed.items())
        assert found.prefix == b"/"


WRITTEN = lines({b"/a": b"1", b"/b": b"2"}, is_json=True)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (b'"1",', b'"1"'),
        (b"  ", b" "),
        (b"/b", b"/a"),
        (b"/b", b"/A"),
        (b'"2"', b'"2" // mine'),
        (b"}\n}\n", b"}\n"),
        (b"}\n}\n", b"}\n}\n\n"),
        (b"\n", b"\r\n"),
        (b'"revision"', b'"revisions"'),
    ],
)
def test_other_files_are_not_streamed(old: bytes, new: bytes, tmp_path: Path) -> None:
    path = tmp_path / "keys.json"
    path.write_bytes(WRITTEN)
    assert len(list(ExportFile(path))) == 2
    path.write_bytes(WRITTEN.replace(old, new))
    with pytest.raises(ValueError, match=r"\w"):
        ExportFile(path)


def test_a_file_that_is_rewritten_while_it_is_read_never_seems_complete(tmp_path: Path) -> None:
    """Otherwise --prune would delete the keys that were not read."""
    path = tmp_path / "keys.json"
    path.write_bytes(WRITTEN)
    found = ExportFile(path)
    path.write_bytes(b"")
    with pytest.raises(CtlError, match="changed while it was being read"):
        list(found)


def test_yaml_of_earlier_releases_is_streamed_but_not_known_to_be_complete(tmp_path: Path) -> None:
    path = tmp_path / "keys.yml"
    marked = lines({b"/a": b"1", b"/b": b"x\ny\n"}, is_json=False).splitlines(keepends=True)
    for kept, is_complete in ((marked, True), (marked[1:-1], False)):
        path.write_bytes(b"".join(kept))
        found = ExportFile(path)
        assert list(found) == [(b"/a", b"1", 0), (b"/b", b"x\ny\n", 0)]
        assert found.is_complete is is_complete

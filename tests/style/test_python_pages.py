"""The manual's Python blocks and the examples run, and the reference covers the public API."""

import inspect
import re
import runpy
import subprocess
import sys
from pathlib import Path

import pytest

import etcdpy
import etcdpy.testing
from etcdpy.testing import Etcd
from tests.style.files import ROOT, python_files
from tests.testing.runs import library_block, python_blocks, run_pytest
from tools.generate_reference import PAGE, generate, public_classes

#: What each example prints, as a regular expression.
OUTPUTS = {
    "leader_election": r"(?:(\w) leads\n\1 is done\n){3}",
    "live_configuration": re.escape(
        "{}\n{'log_level': 'info', 'workers': 4}\n{'log_level': 'debug', 'workers': 4}\n"
    ),
    "lock": "counter: 20\n",
    "service_discovery": re.escape(
        "[]\n['10.0.0.1:80']\n['10.0.0.1:80', '10.0.0.2:80']\n['10.0.0.1:80']\n[]\n"
    ),
}
examples = pytest.mark.parametrize("path", python_files("examples"), ids=lambda path: path.stem)


def test_the_blocks_of_the_guide_run_in_order(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """tests/testing/test_plugin.py runs those for etcd3 and aetcd, which are not installed here."""
    monkeypatch.chdir(tmp_path)
    skipped = [library_block("etcd3"), library_block("aetcd")]
    scope = {}
    for block in python_blocks("python.md"):
        if block not in skipped:
            exec(block, scope)


@examples
def test_an_example_starts_its_own_server(
    path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys, "argv", [str(path)])
    runpy.run_path(str(path), run_name="__main__")
    assert re.fullmatch(OUTPUTS[path.stem], capsys.readouterr().out)
    assert f"(../../examples/{path.name})" in (ROOT / "docs/guides/python.md").read_text()


@pytest.mark.soak
@examples
def test_an_example_uses_given_endpoints_and_leaves_no_keys(path: Path, etcd: Etcd) -> None:
    command = [sys.executable, "-W", "error", path, etcd.client_url]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    assert re.fullmatch(OUTPUTS[path.stem], done.stdout)
    listing = etcd.client.get_prefix("")
    assert (list(listing), listing.revision > 1) == ([], True)


def test_the_reference_is_current() -> None:
    is_current = PAGE.read_text() == generate()  # a diff of the page would be slow and long
    assert is_current, "run `python -m tools.generate_reference`"


def test_the_reference_names_every_export_method_and_argument() -> None:
    text = PAGE.read_text()
    sections = dict(re.findall(r"^### (\w+)\n(.*?)(?=^##|\Z)", text, re.MULTILINE | re.DOTALL))

    def words_of(name: str) -> set[str]:
        """Return the words of a class's section, and of the sections that it refers to."""
        linked = re.findall(r"(?:As in|form of) \[`(\w+)`\]", sections[name])
        return set(re.findall(r"\w+", sections[name])).union(*map(words_of, linked))

    exports = [*etcdpy.__all__, *etcdpy.testing.__all__]
    missing = [name for name in exports if name not in sections and f"| `{name}` |" not in text]
    for kind in public_classes():
        words = words_of(kind.__name__)
        ours = [base for base in kind.__mro__ if base.__module__.startswith("etcdpy.")]
        for name in {name for base in ours for name in vars(base) if name[0] != "_"}:
            value = getattr(kind, name)
            arguments = inspect.signature(value).parameters if inspect.isroutine(value) else ()
            missing += [f"{kind.__name__}.{one}" for one in {name, *arguments} - words - {"self"}]
    assert missing == []


@pytest.mark.soak
def test_the_first_test_of_the_pytest_guide_passes_on_its_own(tmp_path: Path) -> None:
    (tmp_path / "test_guide.py").write_text(python_blocks("pytest.md")[0])
    assert "1 passed" in run_pytest(tmp_path)

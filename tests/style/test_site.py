"""The manual builds with the `docs` extra alone, and fits the window of a laptop."""

import subprocess
import sys
import tomllib
from importlib import metadata
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.server.console.browser import chromium, pages
from tests.style.files import ROOT

__all__ = ["chromium", "pages"]  # fixtures


#: Loads the hooks as if the modules in the arguments were not installed.
_LOAD_HOOKS = """
import runpy, sys
sys.modules.update({name: None for name in sys.argv[1:] if name not in sys.modules})
runpy.run_path("docs/mkdocs_hooks.py")
"""
#: Returns the start of each table and code block that scrolls sideways or leaves the text column.
FIND_CUT_OFF = """() => {
    const edge = document.querySelector(".rst-content").getBoundingClientRect().right;
    return [...document.querySelectorAll(".rst-content :is(table, pre, pre code)")]
        .filter((one) => one.scrollWidth > one.clientWidth + 1
            || one.getBoundingClientRect().right > edge + 1)
        .map((one) => one.textContent.trim().slice(0, 60));
}"""


def installed_with(requirements: list[str]) -> set[str]:
    """Return the distributions that pip installs for these requirements."""
    found: set[str] = set()
    for text in (pending := [*requirements]):
        requirement = Requirement(text)
        name = canonicalize_name(requirement.name)
        is_needed = not requirement.marker or requirement.marker.evaluate({"extra": ""})
        if is_needed and name not in found:
            found.add(name)
            pending += metadata.requires(name) or []
    return found


def test_the_docs_extra_installs_all_that_the_hooks_import() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    requirements = project["dependencies"] + project["optional-dependencies"]["docs"]
    installed = installed_with(requirements) | {project["name"]}
    missing = [
        module
        for module, names in metadata.packages_distributions().items()
        if installed.isdisjoint(map(canonicalize_name, names)) and not (ROOT / module).exists()
    ]
    subprocess.run([sys.executable, "-c", _LOAD_HOOKS, *missing], cwd=ROOT, check=True)


def test_no_table_or_code_block_is_cut_off(pages, tmp_path: Path) -> None:
    # These pages have the widest tables and the longest lines. Building all takes much longer.
    names = ("reference/configuration", "reference/performance/tables", "guides/api-v2")
    kept = "".join(f"  !/{name}.md\n" for name in names)
    (tmp_path / "mkdocs.yml").write_text(
        f"INHERIT: {ROOT}/mkdocs.yml\ndocs_dir: {ROOT}/docs\nsite_dir: site\nstrict: false\n"
        f"hooks: [{ROOT}/docs/mkdocs_hooks.py]\nplugins: []\nnav: []\n"
        f"exclude_docs: |\n  *.md\n{kept}"
    )
    subprocess.run([sys.executable, "-m", "mkdocs", "build", "--quiet"], cwd=tmp_path, check=True)
    page = pages.open(viewport={"width": 1280, "height": 800})
    for name in names:
        page.goto((tmp_path / f"site/{name}.html").as_uri())
        assert page.locator("table").count()
        assert page.evaluate(FIND_CUT_OFF) == []

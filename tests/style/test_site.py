"""The manual builds with the `docs` extra alone, and its site works in a browser."""

import subprocess
import sys
import tomllib
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from importlib import metadata
from threading import Thread

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.server.console.browser import PHONE, chromium, pages
from tests.style.console_blocks import examples
from tests.style.files import ROOT

pytestmark = pytest.mark.soak

__all__ = ["chromium", "pages"]  # fixtures


#: Loads the hooks as if the modules in the arguments were not installed.
_LOAD_HOOKS = """
import runpy, sys
sys.modules.update({name: None for name in sys.argv[1:] if name not in sys.modules})
runpy.run_path("docs/mkdocs_hooks.py")
"""
#: Returns the start of each table and code block that scrolls sideways or leaves the text column.
FIND_CUT_OFF = """() => {
    const edge = document.querySelector(".md-content__inner").getBoundingClientRect().right;
    return [...document.querySelectorAll(".md-content__inner :is(table, pre, pre code)")]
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


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The URL of the built manual."""
    folder = tmp_path_factory.mktemp("site")
    command = [sys.executable, "-m", "mkdocs", "build", "--quiet", "--site-dir", folder]
    subprocess.run(command, cwd=ROOT, check=True)
    handler = partial(SimpleHTTPRequestHandler, directory=folder)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_no_table_or_code_block_is_cut_off(pages, site: str) -> None:
    page = pages.open(viewport={"width": 1280, "height": 800})
    # These pages have the widest tables and the longest lines.
    for name in ("reference/configuration", "reference/performance/tables", "reference/api-v2"):
        page.goto(f"{site}/{name}.html")
        assert page.locator("table").count()
        assert page.evaluate(FIND_CUT_OFF) == []


def test_a_phone_shows_a_guide_without_scrolling_sideways(pages, site: str) -> None:
    page = pages.open(viewport=PHONE)
    page.goto(f"{site}/guides/curl.html")
    assert page.evaluate("document.documentElement.scrollWidth") == PHONE["width"]


def test_the_button_copies_commands_without_their_prompts_and_output(pages, site: str) -> None:
    page = pages.open(permissions=["clipboard-read", "clipboard-write"])
    page.goto(f"{site}/reference/configuration.html")
    page.locator("button[data-clipboard-target]").first.click()
    copied = page.evaluate("navigator.clipboard.readText()")
    # The block has a here document, and a command with output.
    first_block = list(examples(ROOT / "docs/reference/configuration.md"))[:4]
    commands = "".join(example.command for example in first_block)
    assert [line for line in copied.splitlines() if line] == commands.splitlines()


def test_the_search_finds_a_recipe_first_and_no_specification(pages, site: str) -> None:
    page = pages.open()
    page.goto(f"{site}/index.html?q=elect+a+leader")
    links = page.locator(".md-search-result__link")
    assert "guides/election.html" in links.first.get_attribute("href")
    index = page.request.get(f"{site}/search/search_index.json").json()
    assert [row for row in index["docs"] if row["location"].count("conformance/spec/")] == []

"""MkDocs hooks for links to files outside `docs/`, benchmark results, examples and the search.

Links are written relative to the repository, so that they work in a checkout. Each file outside
`docs/` that a page links to is published under `repository/`, and the links are adjusted to match.
A link to a missing file is left unchanged, so that MkDocs reports it.
"""

import os
import re
import sys
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page
from pygments import highlight
from pygments.formatters.html import HtmlFormatter
from pygments.lexer import RegexLexer, bygroups, using
from pygments.lexers.shell import BashLexer
from pygments.token import Generic

DOCS = Path(__file__).resolve().parent
ROOT = DOCS.parent
# The benchmarks are not installed. MkDocs restores the path once it has loaded this module.
sys.path.insert(0, str(ROOT))
from benchmarks import report  # noqa: E402

_OUTSIDE = "repository/"
#: The path of a relative link, without its anchor.
_LINK = re.compile(r"(?<=\]\()(?![a-z]+:)[^)#\s]+")
#: How the search ranks a page, by the first prefix that matches. Users come before contributors.
_SEARCH: dict[str, dict[str, object]] = {
    f"{_OUTSIDE}tests/": {"exclude": True},
    "reference/performance/": {"exclude": True},
    "internals/": {"boost": 0.2},
    _OUTSIDE: {"boost": 0.2},
    "reference/": {"boost": 0.7},
    "guides/curl.md": {"boost": 2},
}


class _ConsoleLexer(RegexLexer):
    """Tells commands from their output by the same rule as the tests that run the examples.

    Pygments' own lexer takes the lines of a here document for output, and `# text` for a command.
    """

    tokens = {  # noqa: RUF012 - the interface of Pygments
        "root": [
            (r"([$>] |>$)(.*\n)", bygroups(Generic.Prompt, using(BashLexer))),
            (r".*\n", Generic.Output),
        ]
    }


def _format_console(source: str, *_: object, **__: object) -> str:
    return highlight(source, _ConsoleLexer(), HtmlFormatter(wrapcode=True))


def on_config(config: MkDocsConfig) -> None:
    """Highlight the `console` blocks with our own lexer."""
    fence = {"name": "console", "class": "console", "format": _format_console}
    config.mdx_configs["pymdownx.superfences"] = {"custom_fences": [fence]}


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add the files outside `docs/` that the pages link to, directly or indirectly."""
    pending = [_source_of(file) for file in files.documentation_pages()]
    while pending:
        page = pending.pop()
        for link in _LINK.findall(page.read_text()):
            target = _find_target(page, link)
            if target is None or target.is_relative_to(DOCS):
                continue
            if _uri_of(target) not in files.src_uris:
                files.append(File.generated(config, _uri_of(target), abs_src_path=str(target)))
                if target.suffix == ".md":
                    pending.append(target)
    return files


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Rank the page for the search, and point each relative link at its target in the site."""
    uri = page.file.src_uri
    page.meta["search"] = next((row for start, row in _SEARCH.items() if uri.startswith(start)), {})
    if _source_of(page.file) == ROOT / report.SITE_PAGE:
        markdown = report.fill(markdown, report.stored())

    def relocate(link: re.Match[str]) -> str:
        target = _find_target(_source_of(page.file), link[0])
        if target is None:
            return link[0]
        return os.path.relpath(_uri_of(target), Path(page.file.src_uri).parent)

    return _LINK.sub(relocate, markdown)


def _source_of(file: File) -> Path:
    assert file.abs_src_path is not None
    return Path(file.abs_src_path)


def _find_target(page: Path, link: str) -> Path | None:
    target = (page.parent / link).resolve()
    return target if target.is_relative_to(ROOT) and target.is_file() else None


def _uri_of(path: Path) -> str:
    if path.is_relative_to(DOCS):
        return str(path.relative_to(DOCS))
    # Browsers would download a file such as Procfile instead of showing it.
    suffix = ".txt" if path.suffix in ("", ".py", ".sh") else ""
    return f"{_OUTSIDE}{path.relative_to(ROOT)}{suffix}"

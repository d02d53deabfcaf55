"""Which browser `etcdpy play` starts, and how. Scripts stand in for the browsers."""

import os
import sys
from pathlib import Path

import pytest

from etcdpy.cli.play.browser import open_browser
from tests.cli.play.fake_browser import make_fake_browser
from tests.cli.play.playing import eventually

URL = "http://127.0.0.1:1/ui/#/play"

pytestmark = pytest.mark.skipif(sys.platform == "darwin", reason="macOS always has a browser")


def arguments_of(program: Path) -> str:
    path = program.with_suffix(".arguments")
    return eventually(lambda: path.exists() and path.read_text()).strip()


def test_the_first_graphical_browser_in_the_variable_is_started(tmp_path: Path) -> None:
    make_fake_browser(tmp_path / "lynx")
    program = make_fake_browser(tmp_path / "graphical")
    browsers = os.pathsep.join(["missing", "'unquoted", "lynx", "graphical --url=%s --new"])
    assert open_browser(URL, {"BROWSER": browsers, "PATH": str(tmp_path)})
    assert arguments_of(program) == f"--url={URL} --new"


def test_a_text_browser_is_not_started_under_another_name(tmp_path: Path) -> None:
    (tmp_path / "browser").symlink_to(make_fake_browser(tmp_path / "w3m"))
    assert not open_browser(URL, {"BROWSER": "browser", "PATH": str(tmp_path)})


def test_the_desktop_opens_the_page_only_if_there_is_a_display(tmp_path: Path) -> None:
    program = make_fake_browser(tmp_path / "xdg-open", '"$@" $BROWSER')
    environ = {"PATH": str(tmp_path), "TERM": "xterm", "BROWSER": "lynx"}
    assert not open_browser(URL, environ)
    assert open_browser(URL, environ | {"DISPLAY": ":0"})
    assert arguments_of(program) == URL


def test_a_browser_that_cannot_be_executed_is_skipped(tmp_path: Path) -> None:
    (tmp_path / "broken").touch(0o755)
    assert not open_browser(URL, {"BROWSER": "broken", "PATH": str(tmp_path)})

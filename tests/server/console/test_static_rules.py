"""Rules for the console's static files that need no browser."""

import hashlib
import json
import re
from itertools import product

import pytest

from tests.style.files import ROOT

STATIC = ROOT / "etcdpy/server/console" / "static"
VENDOR = STATIC / "vendor"
TONES = ("accent", "ok", "warn", "bad")
#: WCAG 2.2 level AA: criterion 1.4.3 for text, and 1.4.11 for the outlines of controls.
TEXT_CONTRAST_MIN = 4.5
OUTLINE_CONTRAST_MIN = 3


def test_every_vendored_file_is_unmodified_and_has_its_license() -> None:
    listed = {"manifest.json"}
    for package in json.loads((VENDOR / "manifest.json").read_text()):
        listed.add(package["license_file"])
        for file in package["files"]:
            listed.add(file["name"])
            digest = hashlib.sha256((VENDOR / file["name"]).read_bytes()).hexdigest()
            assert digest == file["sha256"], file["name"]
    assert {path.name for path in VENDOR.iterdir()} == listed


def test_our_scripts_never_turn_text_into_markup_or_code() -> None:
    sinks = re.compile(r"(?i:innerHTML|outerHTML)|insertAdjacentHTML|document\.write|\beval\(")
    scripts = [path for path in STATIC.rglob("*.js") if VENDOR not in path.parents]
    assert scripts
    assert [path.name for path in scripts if sinks.search(path.read_text())] == []


def test_our_scripts_never_ask_for_old_data() -> None:
    stale = re.compile(r"serializable|quorum=false")
    scripts = [path for path in STATIC.rglob("*.js") if VENDOR not in path.parents]
    assert [path.name for path in scripts if stale.search(path.read_text())] == []


def test_the_page_preloads_exactly_the_modules_that_it_starts_with() -> None:
    imported = set()
    unread = [STATIC / "main.js"]
    while unread:
        module = unread.pop()
        names = re.findall(r'from "(\.[^"]+)"', module.read_text())
        found = {(module.parent / name).resolve() for name in names}
        unread += found - imported
        imported |= found
    preloaded = re.findall(r'"modulepreload" href="(.+?)"', (STATIC / "index.html").read_text())
    assert {(STATIC / name).resolve() for name in preloaded} == imported


def luminance(color: str) -> float:
    channels = [byte / 255 for byte in bytes.fromhex(color)]
    red, green, blue = (
        c / 12.92 if c <= 0.04045 else ((c + 0.055) / 1.055) ** 2.4 for c in channels
    )
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue


@pytest.mark.parametrize("theme", ["light", "dark"])
def test_the_colours_have_enough_contrast(theme: str) -> None:
    tokens = (STATIC / "css" / "tokens.css").read_text()
    colors = {
        name: light if theme == "light" else dark
        for name, light, dark in re.findall(r"--([\w-]+): light-dark\(#(\w+), #(\w+)\)", tokens)
    }

    def contrast(*names: str) -> float:
        darker, lighter = sorted(luminance(colors[name]) for name in names)
        return (lighter + 0.05) / (darker + 0.05)

    backgrounds = ("bg", "surface", "surface-2", *(f"{tone}-soft" for tone in TONES))
    pairs = [*product(("text", "text-2", "muted", *TONES), backgrounds)]
    pairs += [("on-accent", "accent"), ("text-2", "line")]
    assert [pair for pair in pairs if contrast(*pair) < TEXT_CONTRAST_MIN] == []
    assert contrast("line-strong", "surface") >= OUTLINE_CONTRAST_MIN

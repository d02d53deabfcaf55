"""Renews docs/images/play.png: `python -m tools.play_screenshot`.

It runs `etcdpy play`, isolates the leader, and saves the page after the other members have elected
a new one. It needs Playwright and a `chromium` on the PATH, and looks best with the font Inter.
"""

import tempfile
from pathlib import Path
from typing import Final

from playwright.sync_api import sync_playwright

from tests.cli.play.playing import eventually, playing
from tests.server.console.browser import running_chromium

TARGET: Final = Path(__file__).resolve().parent.parent / "docs" / "images" / "play.png"
VIEWPORT: Final = {"width": 1280, "height": 900}
#: Keeps the file below 200 kB. A README shows it smaller still.
SCALE: Final = 0.875


def main() -> None:
    """Take the screenshot."""
    with (
        tempfile.TemporaryDirectory() as profile,
        tempfile.TemporaryDirectory() as directory,
        running_chromium(Path(profile)) as devtools_url,
        sync_playwright() as playwright,
        playing(Path(directory), "--no-browser") as play,
    ):
        browser = playwright.chromium.connect_over_cdp(devtools_url)
        page = browser.new_page(
            viewport=VIEWPORT, device_scale_factor=SCALE, reduced_motion="reduce"
        )
        page.goto(play.url)
        old = play.wait_for_leader()
        page.get_by_role("button", name=f"Isolate {old}").wait_for()
        for _ in range(6):  # fills the width of the logs
            play.write(old)
        play.act("isolate", old)
        play.write(old, "/lost")  # leaves an entry that is never committed
        leader = play.wait_for_leader()
        eventually(lambda: play.member(old)["leader"] is None)
        for member, outcome in ((old, "rejected"), (leader, "acknowledged")):
            page.get_by_role("button", name=f"Write through {member}").click()
            card = page.get_by_role("group", name=member, exact=True)
            card.get_by_role("status").get_by_text(outcome).wait_for()
        page.mouse.move(0, 0)
        page.locator("html").evaluate("root => root.scrollTo(0, 0)")  # the header is sticky
        logs = page.get_by_role("region", name="Logs", exact=True).bounding_box()
        assert logs is not None
        clip = {
            "x": 0,
            "y": 0,
            "width": VIEWPORT["width"],
            "height": logs["y"] + logs["height"] + 14,
        }
        page.screenshot(path=TARGET, full_page=True, clip=clip, animations="disabled")
    print(f"Wrote {TARGET} ({TARGET.stat().st_size // 1000} kB)")


if __name__ == "__main__":
    main()

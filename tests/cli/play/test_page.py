"""The playground's page in a real browser."""

import re
from typing import TYPE_CHECKING

import pytest

from tests.cli.play.playing import CONSOLE, Play, eventually
from tests.server.console.browser import DESKTOP, PHONE, Pages, screenshot

pytestmark = pytest.mark.slow

if TYPE_CHECKING:
    from playwright.sync_api import Locator, Page

expect = pytest.importorskip("playwright.sync_api").expect


def button(page: Page, name: str) -> Locator:
    return page.get_by_role("button", name=name, exact=True)


def card(page: Page, member: str) -> Locator:
    return page.get_by_role("group", name=member, exact=True)


def write(page: Page, member: str, expected: str) -> None:
    button(page, f"Write through {member}").click()
    expect(card(page, member).get_by_role("status")).to_contain_text(expected)


def log_of(page: Page, member: str) -> Locator:
    return page.get_by_role("row").filter(has=page.get_by_role("rowheader", name=member))


def photograph(page: Page, name: str) -> None:
    page.locator("html").evaluate("root => root.scrollTo(0, 0)")  # the header is sticky
    screenshot(page, name, is_full_page=True)


def test_an_election_follows_a_kill_and_a_minority_rejects_writes_until_it_is_healed(
    play: Play, page: Page
) -> None:
    page.emulate_media(reduced_motion="reduce")  # animating without a GPU takes much CPU time
    page.goto(play.url.removesuffix("#/play"))  # which is the default route
    events = page.get_by_role("log")
    old = play.wait_for_leader()
    term = play.member(old)["term"]
    button(page, f"Kill {old}").click()
    expect(events).to_contain_text(f"{old} was killed")
    leader = play.wait_for_leader()
    new_term = play.member(leader)["term"]
    assert new_term > term
    expect(events).to_contain_text(f"{leader} won the election for term {new_term}")
    picture = page.get_by_role("img", name=f"{leader}: leader in term {new_term}")
    expect(picture).to_have_accessible_name(re.compile(f"{old}: stopped"))
    expect(page.get_by_text(re.compile(f"Live from (?!{old})m"))).to_be_visible()

    button(page, f"Restart {old}").click()
    eventually(lambda: play.write(old)["outcome"] == "acknowledged")
    button(page, f"Isolate {old}").click()
    eventually(lambda: play.member(old)["leader"] is None)
    write(page, old, f"{old} rejected the write: no leader")
    play.write(leader)
    write(page, leader, f"{leader} acknowledged the write")
    expect(log_of(page, old).locator(".missing").first).to_be_visible()

    button(page, "Heal the network").click()
    expect(events.get_by_role("listitem").first).to_contain_text(f"{old} caught up")
    expect(log_of(page, old).locator(".missing")).to_have_count(0)
    write(page, old, f"{old} acknowledged the write")


@pytest.mark.soak
@pytest.mark.parametrize(
    ("name", "scheme"),
    [("desktop", "light"), ("phone", "dark"), ("desktop", "dark"), ("phone", "light")],
)
def test_the_entry_of_an_isolated_leader_is_uncommitted_and_then_overwritten(
    play: Play, pages: Pages, name: str, scheme: str
) -> None:
    viewport = DESKTOP if name == "desktop" else PHONE
    page = pages.open(viewport=viewport, color_scheme=scheme)
    page.goto(play.url)
    old = play.wait_for_leader()
    expect(card(page, old)).to_contain_text("leader")
    photograph(page, f"play-{name}-{scheme}-start")
    play.act("isolate", old)
    assert play.write(old, "/lost")["outcome"] == "unknown"
    expect(log_of(page, old).locator(".uncommitted").first).to_be_visible()
    leader = play.wait_for_leader()
    eventually(lambda: play.member(old)["leader"] is None)
    write(page, old, "no leader")
    write(page, leader, "acknowledged")
    photograph(page, f"play-{name}-{scheme}-split")

    button(page, "Heal the network").click()
    expect(page.get_by_role("log")).to_contain_text(f"{old} discarded its uncommitted")
    expect(log_of(page, old).locator(".uncommitted")).to_have_count(0)
    log_of(page, old).locator("del").last.click()
    expect(page.locator(".play-detail")).to_contain_text(f"is overwritten on {old}")
    assert "kvs" not in play.send("v3/kv/range", {"key": "L2xvc3Q="})[1]

    button(page, f"Pause {leader}").click()
    button(page, f"Kill {old}").click()
    expect(page.get_by_text("No majority: writes fail")).to_be_visible()
    photograph(page, f"play-{name}-{scheme}-down")
    assert page.locator("html").evaluate("root => root.scrollWidth") <= viewport["width"]


@pytest.mark.soak
def test_the_keyboard_pauses_and_resumes_a_member_and_reads_its_log(play: Play, page: Page) -> None:
    play.act("load", is_on=False)
    page.goto(play.url)
    button(page, "Kill m2").focus()
    page.keyboard.press("Tab")
    page.keyboard.press("Enter")
    expect(button(page, "Resume m2")).to_be_focused()
    page.keyboard.press("Space")
    expect(button(page, "Pause m2")).to_be_focused()

    markup = "<img src=x onerror=alert(1)>"
    page.get_by_label("Key to write").fill(markup)
    leader = play.wait_for_leader()
    write(page, leader, "acknowledged")
    play.write(leader, "/last")
    expect(page.locator(".play-detail")).to_contain_text("put /last")
    page.get_by_role("group", name="Log entries").press("ArrowLeft")
    expect(page.locator(".play-detail")).to_contain_text(f"put {markup}")
    expect(page.locator("main img")).to_have_count(0)


@pytest.mark.soak
def test_messages_move_only_on_working_links_and_not_with_reduced_motion(
    play: Play, page: Page
) -> None:
    page.goto(play.url)
    expect(page.locator(".play-dot").first).to_be_attached()
    page.emulate_media(reduced_motion="reduce")
    expect(page.locator(".play-dot").first).to_have_css("display", "none")
    expect(page.locator(".play-arrow")).to_have_count(2)
    play.act("isolate", "m1")
    play.act("pause", "m2")
    expect(page.locator(".play-link.cut")).to_have_count(2)
    expect(page.locator(".play-link.paused")).to_have_count(1)
    expect(page.locator(".play-dot, .play-arrow")).to_have_count(0)


@pytest.mark.soak
def test_the_page_loads_while_every_member_is_down(play: Play, page: Page) -> None:
    for name in ("m1", "m2", "m3"):
        play.act("kill", name)
    page.goto(play.url)
    for name in ("m1", "m2"):
        button(page, f"Restart {name}").click()
    expect(page.get_by_text("with 2 of 3")).to_be_visible()


@pytest.mark.soak
def test_the_other_pages_use_the_chosen_member(play: Play, page: Page) -> None:
    page.goto(play.url)
    page.get_by_role("group", name="other pages").get_by_role("button", name="m3").click()
    with page.expect_response(lambda response: "/api/v3/" in response.url) as caught:
        page.get_by_role("link", name="Leases").click()
    assert caught.value.request.headers["x-etcdpy-member"] == "m3"
    assert caught.value.ok


@pytest.mark.soak
@pytest.mark.parametrize(("action", "scheme"), [("Wipe", "light"), ("Damage", "dark")])
def test_a_member_that_loses_its_disk_waits_for_a_quorum_and_then_repairs_itself(
    play: Play, pages: Pages, action: str, scheme: str
) -> None:
    page = pages.open(color_scheme=scheme, reduced_motion="reduce")
    page.goto(play.url)
    play.act("load", is_on=False)
    eventually(lambda: play.write("m1", "/kept")["outcome"] == "acknowledged")
    play.act("kill", "m2")
    button(page, f"{action} m1").click()
    expect(card(page, "m1")).to_contain_text("No data: the cluster has no leader")
    button(page, "Wipe m3").click()
    expect(page.get_by_text("cannot wipe m3 until m1 is repaired")).to_be_visible()
    photograph(page, f"play-{scheme}-waiting")

    button(page, "Restart m2").click()
    expect(page.get_by_role("log")).to_contain_text("m1 rejoined as a learner, with the new ID")
    photograph(page, f"play-{scheme}-learner")
    expect(page.get_by_role("log")).to_contain_text("m1 has its data back")
    expect(page.get_by_text("with 3 of 3")).to_be_visible()
    through_m1 = CONSOLE | {"X-Etcdpy-Member": "m1"}
    assert play.send("v3/kv/range", {"key": "L2tlcHQ="}, through_m1)[1]["count"] == "1"

"""The scripts in `examples/curl` change only the key or the file that they were given."""

import json
import os
import shlex
import signal
from urllib.parse import quote

import pytest

from tests.examples.reader import DEADLINE_S, MARKS, Reader, machine, reader
from tests.harness.process import wait_until
from tests.harness.releases import PREVIOUS, unpack_release

__all__ = ["machine", "reader"]  # fixtures

pytestmark = MARKS

ODD_NAME = "/deploy#42?a&b +%41[1-2]{c,d}*\\c'é\t\n"


@pytest.mark.slow
@pytest.mark.parametrize("shell", ["sh", "LC_ALL=C.UTF-8 bash"])
def test_any_name_means_that_key(reader: Reader, shell: str) -> None:
    index = reader.put("/deploy", "untouched")
    key = ODD_NAME * 2
    directory_word = shlex.quote(ODD_NAME)
    key_word = shlex.quote(key)
    reader.cron(f"{shell} lock.sh -n {key_word} true").finish()
    follower = reader.cron(f"{shell} follow.sh {directory_word} {index}")
    follower.wait_for("}\n")
    assert json.loads(follower.output().splitlines()[0])["node"]["key"] == key

    index = reader.put(quote(key), "old")
    assert reader.cron(f"{shell} swap.sh {key_word} {index} new").finish() == "written\n"
    assert reader.cron(f"! {shell} swap.sh {key_word} {index} late").finish() == "conflict\n"
    assert "has no TTL" in reader.cron(f"! {shell} lock.sh -n {key_word} true").finish()

    reader.cron(f"{shell} register.sh {key_word} 'a+b#c&ttl=1'")
    reader.cron(f"{shell} mirror.sh {directory_word} file")
    wait_until(lambda: "=a+b#c&ttl=1\n" in (reader.read("file") or ""), DEADLINE_S, "the listing")
    reader.wait_for_renewals(quote(key))
    assert reader.curl("$raw/deploy") == "untouched"


@pytest.mark.slow
def test_a_name_needs_no_first_slash_and_cannot_lead_to_another_key(reader: Reader) -> None:
    listing = reader.cron("lock.sh l curl -s http://127.0.0.1:2379/v2/raw/").finish()
    assert listing.startswith("l=")
    assert '"errorCode":209' in reader.cron("! lock.sh /a/../l true").finish()


@pytest.mark.slow
def test_a_mirror_repeats_a_failed_command_even_after_a_restart(reader: Reader) -> None:
    reader.put("/d/a", "1")
    first = reader.cron("mirror.sh /d file sh -c 'echo failed; false'")
    wait_until(lambda: first.output().count("failed\n") > 1, DEADLINE_S, "the repetition")
    first.kill()
    second = reader.cron("mirror.sh /d file cat file")
    second.wait_for("a=1\n")
    reader.put("/d/a", "2")
    second.wait_for("a=2\n")
    assert second.output() == "a=1\na=2\n"


@pytest.mark.slow
def test_a_mirror_writes_the_target_of_a_link(reader: Reader) -> None:
    link = reader.directory / "link"
    link.symlink_to("target")
    reader.cron("mirror.sh /d link")
    for value in "12":
        reader.put("/d/a", value)
        reader.wait_for_file("target", f"a={value}\n")
    assert link.is_symlink()


def test_a_mirror_replaces_only_a_regular_file(machine: Reader) -> None:
    line = "mkfifo pipe; ln -s pipe link; timeout 20 mirror.sh /d link"
    assert machine.cron(line).finish(status=1).endswith("/pipe is not a regular file\n")


@pytest.mark.slow
def test_a_missing_directory_does_not_empty_a_file(reader: Reader) -> None:
    (reader.directory / "file").write_text("precious\n")
    mirror = reader.cron("mirror.sh /d file sh -c 'echo reloaded; cat file'")
    message = "mirror.sh: /d does not exist; waiting for it\n"
    mirror.wait_for(message)
    complaint = mirror.output()  # curl's own line comes first
    assert reader.read("file") == "precious\n"
    reader.put("/d/a", "1")
    mirror.wait_for("a=1\n")
    assert mirror.output() == f"{complaint}reloaded\na=1\n"
    reader.curl("-f $raw/d?recursive=true -XDELETE")
    wait_until(lambda: mirror.output().endswith(message), DEADLINE_S, "the second message")
    assert reader.read("file") == "a=1\n"
    reader.put("/d/b", "2")
    mirror.wait_for("b=2\n")
    assert mirror.output() == f"{complaint}reloaded\na=1\n{complaint}reloaded\nb=2\n"


@pytest.mark.slow
def test_a_member_of_the_previous_release_does_not_empty_a_file(machine: Reader) -> None:
    sources = shlex.quote(str(unpack_release(PREVIOUS)))
    machine.serve(f"PYTHONPATH={sources} exec python -m etcdpy")
    (machine.directory / "file").write_text("precious\n")
    machine.cron("mirror.sh /d file").wait_for("does not exist")
    assert machine.read("file") == "precious\n"
    machine.put("/d/sub/a", "1")
    machine.wait_for_file("file", "sub/a=1\n")
    machine.curl("-f $raw/d/sub/a -XDELETE")
    machine.wait_for_file("file", "")


@pytest.mark.slow
def test_every_script_works_in_a_missing_directory(reader: Reader) -> None:
    reader.define('curl() { echo "$*" >> requests; command curl "$@"; }')
    follower = reader.cron("follow.sh /web")
    wait_until(lambda: "wait=true" in (reader.read("requests") or ""), DEADLINE_S, "the watch")
    mirror = reader.cron("mirror.sh /web file echo reloaded")
    mirror.wait_for("does not exist")
    assert reader.read("file") is None
    reader.cron("register.sh /web/a up")
    reader.wait_for_file("file", "a=up\n")
    follower.wait_for("}\n")
    assert json.loads(follower.output().splitlines()[0])["node"]["value"] == "up"

    assert reader.cron("lock.sh /locks/a echo ran").finish() == "ran\n"
    index = reader.put("/gone/a", "old")
    reader.curl("-f $raw/gone?recursive=true -XDELETE")
    assert reader.cron(f"swap.sh /gone/a {index} new").finish(1).endswith("conflict\n")


@pytest.mark.slow
def test_an_empty_registry_is_mirrored(reader: Reader) -> None:
    reader.curl("-f $keys/empty -XPUT -d dir=true")
    (reader.directory / "stale").write_text("a=gone\n")
    reader.cron("mirror.sh /empty stale")
    reader.cron("mirror.sh /empty new")
    reader.wait_for_file("stale", "")
    reader.wait_for_file("new", "")


@pytest.mark.slow
def test_a_registration_keeps_no_other_address_alive(reader: Reader) -> None:
    reader.cron("register.sh /web/a ours")
    wait_until(lambda: "node" in reader.get("/web/a"), DEADLINE_S, "the registration")
    reader.put("/web/a", "theirs")
    reader.wait_for_renewals("/web/a")
    assert reader.curl("$raw/web/a") == "ours"


@pytest.mark.slow
@pytest.mark.parametrize("shell", ["sh -u", "bash"])
def test_a_stopped_registration_removes_only_its_own_address(reader: Reader, shell: str) -> None:
    reader.define("sleep() { touch asleep; exec env sleep 600; }")
    for number, other in [(signal.SIGTERM, ""), (signal.SIGINT, ""), (signal.SIGHUP, "theirs")]:
        start = f"exec env --default-signal {shell} register.sh /web/a ours"
        service = reader.cron(f"echo $$ > service; {start}")
        reader.wait_for_file("asleep", "")
        (reader.directory / "asleep").unlink()
        if other:
            reader.put("/web/a", other)
        os.killpg(int(reader.read("service")), number)
        service.finish()
        assert reader.get("/web/a").get("node", {}).get("value", "") == other


@pytest.mark.slow
def test_a_registration_that_is_stopped_as_its_pause_begins_leaves_no_process(
    reader: Reader,
) -> None:
    reader.define("sleep() { exec env sleep 600; }")
    # The signal arrives before the first command that follows the start of `sleep`.
    reader.define("""set -T; trap '[ -z "${!:-}" ] || { trap - DEBUG; kill $$; }' DEBUG""")
    reader.cron("bash register.sh /web/a ours").finish()
    assert "node" not in reader.get("/web/a")
    wait_until(lambda: not reader.is_running("sleep"), DEADLINE_S, "the end of the pause")


@pytest.mark.slow
@pytest.mark.parametrize("shell", ["sh", "bash"])
def test_a_stopped_registration_ends_a_pause_that_misses_sigterm(
    reader: Reader, shell: str
) -> None:
    # dash loses a SIGTERM that reaches a child between its fork and its exec.
    reader.define("sleep() { trap '' TERM; kill $$; exec env sleep 600; }")
    assert reader.cron(f"{shell} register.sh /web/a ours").finish() == ""
    wait_until(lambda: not reader.is_running("sleep"), DEADLINE_S, "the end of the pause")

"""The manual's recipes for curl keep a value exactly, and fail visibly while the member is down.

`tests/style/test_examples.py` compares the `console` blocks with what they print for plain words.
"""

import json
import os
import shlex
import signal
import stat

import pytest

from tests.examples.reader import (
    CURL_GUIDE,
    DEADLINE_S,
    ELECTION_GUIDE,
    MARKS,
    PAGE,
    URLS,
    VALUE,
    Reader,
    machine,
    reader,
)
from tests.harness.process import wait_until
from tests.style.blocks import Process, get_block
from tests.style.console_blocks import examples
from tests.style.files import ROOT

__all__ = ["machine", "reader"]  # fixtures

pytestmark = MARKS

PAGES_WITH_CURL = (
    "README.md",
    CURL_GUIDE,
    ELECTION_GUIDE,
    "docs/reference/api-v2.md",
    "docs/reference/guarantees.md",
)
QUOTED = shlex.quote(VALUE)
#: VALUE in a listing of /v2/raw.
ESCAPED = VALUE.replace("\\", "\\\\").replace("\n", "\\n")
CONNECTION_FAILED = "curl: (7) "
#: Saves its input, and then waits for as long as the file `stuck` exists.
HANDLER = """#!/bin/sh
cat >> handled
while [ -e stuck ] && [ ! -e done ]; do sleep 0.05; done
[ ! -e broken ]
"""


def list_commands(page: str) -> list[str]:
    return [example.command for example in examples(ROOT / page)]


def run_commands(reader: Reader, page: str, *fragments: str, variable: str = "text") -> str:
    """Run the page's first command with each fragment, with VALUE in the variable."""
    commands = list_commands(page)
    chosen = [next(one for one in commands if fragment in one) for fragment in fragments]
    return reader.run(f"{URLS}{variable}={QUOTED}\n{''.join(chosen)}")


def start_script(reader: Reader, fragment: str, prefix: str = "") -> Process:
    """Run a block of the page of scripts as `sh` does, which continues after a failed command."""
    return reader.cron(f"set +e +o pipefail\n{prefix}\n{get_block(PAGE, fragment).text}")


@pytest.mark.slow
@pytest.mark.parametrize("page", PAGES_WITH_CURL)
def test_every_request_fails_visibly_while_the_member_is_down(machine: Reader, page: str) -> None:
    commands = list_commands(page)
    requests = [command for command in commands if "curl " in command]
    assert requests
    setup = "".join(command for command in commands if command not in requests)
    setup = setup.replace("kill $!\n", "")
    for request in requests:
        command = request + "wait $!\n" if request.endswith("&\n") else request
        # A reader's shell has no pipefail, so a pipe can hide curl's failure.
        script = f"set +e +o pipefail\n{setup}{{ {command}}} 2> errors || echo failed"
        assert machine.run(script) == "failed\n", request
        assert CONNECTION_FAILED in machine.read("errors"), request


@pytest.mark.parametrize("fragment", ["--data-raw", "$v2_body", "mktemp", "./swap.sh", "/once/"])
def test_a_script_fails_visibly_while_the_member_is_down(machine: Reader, fragment: str) -> None:
    script = machine.cron(f"! (set +e +o pipefail\n{get_block(PAGE, fragment).text})")
    (line,) = script.finish().splitlines()
    assert "Failed to connect" in line


@pytest.mark.slow
def test_a_variable_is_stored_and_read_exactly(reader: Reader) -> None:
    run_commands(reader, CURL_GUIDE, "value=$text")
    assert reader.curl("$raw/sum") == VALUE
    run_commands(reader, CURL_GUIDE, '"$contact" |', variable="contact")
    assert reader.curl("$raw/contact") == VALUE
    (reader.directory / "motd").write_text(VALUE)
    run_commands(reader, CURL_GUIDE, "-T motd")
    assert reader.curl("$raw/motd") == VALUE
    reader.put("/config/workers", VALUE)
    assert run_commands(reader, CURL_GUIDE, "workers=$(") == f"starting {VALUE} workers\n"
    assert run_commands(reader, CURL_GUIDE, "wc -l") == "1\n"
    assert run_commands(reader, CURL_GUIDE, "?after=") == f"workers={ESCAPED}\n"


@pytest.mark.slow
def test_the_readme_stores_a_variable_exactly(reader: Reader) -> None:
    run_commands(reader, "README.md", "value=$text")
    assert reader.curl("$raw/greeting") == VALUE


@pytest.mark.slow
def test_the_pointer_switches_only_to_complete_settings(reader: Reader) -> None:
    write, read = (one for one in list_commands(CURL_GUIDE) if "/db/current" in one)
    reader.put("/db/green/host", "db1")
    reader.put("/db/current", "green")
    assert "curl: (22) " in reader.run(f"{URLS}password=\n! {{ {write}}}")
    assert reader.run(URLS + read) == "host=db1\n"
    settings = reader.run(f"{URLS}password={QUOTED}\n{write}{read}")
    assert settings == f"host=db2\npassword={ESCAPED}\n"


@pytest.mark.slow
@pytest.mark.parametrize("pointer", ["blu", ""])
def test_a_wrong_pointer_yields_no_settings(reader: Reader, pointer: str) -> None:
    _, read = (one for one in list_commands(CURL_GUIDE) if "/db/current" in one)
    reader.put("/db/blue/host", "db1")
    reader.put("/db/current", pointer)
    assert reader.run(f"{URLS}({read}) 2>/dev/null || echo failed") == "failed\n"


def test_the_guides_deletion_stops_at_an_empty_variable(machine: Reader) -> None:
    (deletion,) = (one for one in list_commands(CURL_GUIDE) if "${name:?}" in one)
    assert "name: parameter null" in machine.run(f"{URLS}name=\n! ({deletion}) 2>&1")


@pytest.mark.slow
@pytest.mark.parametrize("action", ["delete", "expire"])
def test_the_replay_shows_why_a_key_has_disappeared(reader: Reader, action: str) -> None:
    reader.put("/app/db/host", VALUE)
    if action == "delete":
        reader.curl("-f $raw/app/db?recursive=true -XDELETE")
    else:
        reader.curl("-f $keys/app/db -XPUT -d dir=true -d prevExist=true -d ttl=0")
    (replay,) = (one for one in list_commands(CURL_GUIDE) if "stream=true" in one)
    stream = reader.start(f"{URLS}{replay}wait")
    wait_until(lambda: stream.output().count("\n") == 2, DEADLINE_S, "both events")
    written, removed = map(json.loads, stream.output().splitlines())
    assert written["node"]["value"] == VALUE
    assert (removed["action"], removed["node"]["key"]) == (action, "/app/db")


@pytest.mark.slow
def test_a_candidate_may_have_any_address(reader: Reader) -> None:
    script = "".join(list_commands(ELECTION_GUIDE)).replace("ttl=30", "ttl=3600")
    script = script.replace("host-a:8080", QUOTED).replace("host-b:8080", QUOTED)
    printed = "".join(example.output for example in examples(ROOT / ELECTION_GUIDE))
    assert reader.run(script) == printed.replace("host-a:8080", VALUE)


@pytest.mark.slow
def test_a_key_is_kept_in_a_file_which_outlasts_an_outage(reader: Reader) -> None:
    reader.put("/tls/site.pem", "old")
    # The name of the scripts' folder has quotes here, which would end those of the block.
    block = get_block(PAGE, "site.pem").text.replace("./v2.sh", '"$library"')
    script = reader.cron(f"export library=./v2.sh\n{block}")
    reader.wait_for_file("site.pem", "old")
    reader.put("/tls/site.pem", VALUE + "\n")
    reader.wait_for_file("site.pem", VALUE + "\n")
    wait_until(lambda: script.output() == "reloading\n" * 2, DEADLINE_S, "the second reload")
    for name in ("site.pem", "tls.list"):
        assert stat.S_IMODE((reader.directory / name).stat().st_mode) == 0o600
    reader.curl("-f $raw/tls/site.pem -XDELETE")
    script.wait_for("the command failed")
    reader.member.kill()
    script.wait_for(CONNECTION_FAILED)
    assert reader.read("site.pem") == VALUE + "\n"
    assert script.output().count("reloading") == 2


@pytest.mark.slow
def test_the_registry_and_the_events_carry_any_value(reader: Reader) -> None:
    index = reader.put("/other", "1")
    events = reader.cron(f"follow.sh /services {index}")
    reader.cron(f"register.sh /services/web/a {QUOTED}")
    reader.example("web.txt")
    reader.wait_for_file("web.txt", f"a={ESCAPED}\n")
    events.wait_for("\n")
    assert json.loads(events.output().splitlines()[0])["node"]["value"] == VALUE
    decode = get_block(PAGE, "done < app.conf").text.replace("app.conf", "web.txt")
    assert reader.run(decode) == f"a is {VALUE}\n"


@pytest.mark.slow
@pytest.mark.parametrize("value", [VALUE, "\t<é>\r\n", "a&ttl=5"])
def test_a_swap_recognizes_its_own_write_of_any_text(reader: Reader, value: str) -> None:
    index = reader.put("/k", "old")
    swap = f"swap.sh /k {index} {shlex.quote(value)}"
    # The second run is what the script repeats when the first response is lost.
    assert [reader.cron(swap).finish() for _ in range(2)] == ["written\n", "written\n"]
    assert reader.get("/k")["node"]["value"] == value
    assert reader.cron(f"{swap}2").finish(1) == "conflict\n"
    assert reader.cron(f"swap.sh /k {index} old").finish(1) == "conflict\n"


@pytest.mark.slow
@pytest.mark.parametrize("value", [r"$'\x01'", r"$'\b'", r"$'\xff'", r"$'\xe2\x80\xa8'"])
def test_a_swap_reports_no_conflict_for_a_value_that_it_cannot_compare(
    reader: Reader, value: str
) -> None:
    swap = f"swap.sh /k {reader.put('/k', 'old')} {value}"
    assert reader.cron(swap).finish() == "written\n"
    assert reader.cron(swap).finish(2) == "unknown\n"


@pytest.fixture
def queue(reader: Reader) -> Reader:
    """A reader who has saved the worker's scripts, and queued VALUE as a job."""
    run_job = get_block(PAGE, "mktemp").text.replace("./v2.sh", "'./my bin/v2.sh'")
    (reader.directory / "run-job.sh").write_text(run_job)
    (reader.directory / "handle").write_text(HANDLER)
    (reader.directory / "handle").chmod(0o755)
    start_script(reader, "--data-raw", f"job={QUOTED}").finish()
    return reader


@pytest.mark.slow
def test_a_worker_gets_each_job_exactly_and_in_order(queue: Reader) -> None:
    name = start_script(queue, "--data-raw", "job=@second").finish().strip().removeprefix("/jobs/")
    assert start_script(queue, "$v2_body").finish() == ""
    assert queue.curl("$raw/") == ""
    # Another worker has listed the job before it was finished.
    assert queue.cron(f"sh run-job.sh {name}").finish() == ""
    assert queue.read("handled") == VALUE + "@second"


@pytest.mark.slow
def test_a_worker_has_nothing_to_do_before_the_first_job(reader: Reader) -> None:
    assert start_script(reader, "$v2_body").finish() == ""


@pytest.mark.slow
def test_a_job_stays_if_its_program_fails(queue: Reader) -> None:
    (queue.directory / "broken").touch()
    start_script(queue, "$v2_body").finish(1)
    assert queue.curl("$raw/jobs/").endswith(f"={ESCAPED}\n")


@pytest.mark.slow
def test_a_job_is_skipped_while_it_runs_and_survives_its_workers_crash(queue: Reader) -> None:
    (queue.directory / "stuck").touch()
    worker = start_script(queue, "$v2_body", "echo $$ > worker; export TMPDIR=$PWD")
    queue.wait_for_file("handled", VALUE)
    assert start_script(queue, "$v2_body").finish() == ""
    assert queue.read("handled") == VALUE
    os.killpg(int(queue.read("worker")), signal.SIGKILL)
    worker.finish(-signal.SIGKILL)
    wait_until(lambda: not queue.is_running("./handle"), DEADLINE_S, "the guard to end the job")
    (queue.directory / "stuck").unlink()
    queue.curl("-f $raw/locks?recursive=true -XDELETE")  # instead of waiting for the lock's TTL
    start_script(queue, "$v2_body").finish()
    assert queue.read("handled") == VALUE * 2
    assert queue.curl("$raw/jobs/") == ""

"""The function `v2` of `v2.sh` prints a value exactly, and the reason for an error on stderr."""

import os
import select

import pytest

from tests.examples.reader import DEADLINE_S, MARKS, Reader, machine, reader

__all__ = ["machine", "reader"]  # fixtures

pytestmark = [pytest.mark.slow, *MARKS]


def run(reader: Reader, shell: str, line: str, status: int = 0) -> str:
    (reader.directory / "script").write_text(f". './my bin/v2.sh'\n{line}\n")
    return reader.cron(f"{shell} script 2> errors").finish(status)


@pytest.mark.parametrize("shell", ["sh -eu", "bash"])
def test_an_error_goes_to_stderr_and_never_where_the_value_would(reader: Reader, shell: str):
    (reader.directory / "file").write_text("precious")
    for options in ("", "-XPOST -f", "-o /dev/null", "-o file", "--output file"):
        assert run(reader, shell, f"v2 /raw/k -XPUT -d value=x {options}", 22) == ""
        assert '{"errorCode":2' in reader.read("errors"), options
    for options, output in [("-sSo file", ""), ("-ofile", ""), ("-w %{http_code}", "404")]:
        assert run(reader, shell, f"v2 /raw/k {options}", 22) == output
    assert reader.read("file") == "precious"


def test_a_value_arrives_exactly(reader: Reader) -> None:
    value = b'{"errorCode":100,\0\xff\n\n'
    (reader.directory / "value").write_bytes(value)
    assert run(reader, "sh", "v2 /raw/k -T - < value") == ""
    for prefix in ("mkdir tmp; TMPDIR=tmp", "TMPDIR=missing"):
        for options in ("> copy", "-o copy", "-so copy", "-o - > copy"):
            line = f"{prefix}; export TMPDIR; v2 /raw/k {options}; rm -df tmp"
            assert run(reader, "sh -e", line) == ""
            assert (reader.directory / "copy").read_bytes() == value
            assert reader.read("errors") == ""
            (reader.directory / "copy").unlink()


def test_only_the_body_goes_to_the_output_file(reader: Reader) -> None:
    reader.put("/k", "1")
    assert "X-Etcd-Index: " in run(reader, "sh", "v2 /raw/k -D - -o file")
    assert reader.read("file") == "1"


def test_the_caller_may_use_noclobber_and_any_descriptor(reader: Reader) -> None:
    reader.put("/k", "1")
    (reader.directory / "file").write_text("old")
    line = "v2 /raw/k; v2 /raw/k -o file; v2 /raw/k -o /dev/fd/9 9> ninth"
    assert run(reader, "sh -eC", line) == "1"
    assert reader.read("file") == "1"
    assert reader.read("ninth") == "1"


def test_a_stream_is_not_held_back(reader: Reader) -> None:
    index = reader.put("/k", "first")
    watch = f"/keys/k?wait=true&stream=true&waitIndex={index}"
    reader.cron(f". v2.sh; v2 '{watch}' -N -m 600").wait_for('"first"')
    # On a terminal, curl prints each line without -N.
    (reader.scripts / "stream").write_text(f". './my bin/v2.sh'; v2 '{watch}' -m 600")
    terminal = reader.terminal("sh", "stream")
    shown = b""
    while b'"first"' not in shown:
        assert select.select([terminal], [], [], DEADLINE_S)[0], shown
        shown += os.read(terminal, 4096)


def test_a_file_outlasts_a_member_that_is_down(machine: Reader) -> None:
    (machine.directory / "file").write_text("precious")
    run(machine, "sh", "v2 /raw/k -o file", 7)
    assert machine.read("file") == "precious"


def test_members_are_separated_by_spaces_or_commas(reader: Reader) -> None:
    reader.define('curl() { command curl "$@" -m 600; }')
    reader.put("/k", "1")
    up, down = "http://127.0.0.1:2379", "http://127.0.0.1:22379"
    for members in (f"{down},{up}", f"{up},{down}", f"{down}, {up},", f"{down} {up} "):
        assert reader.cron(f"MEMBERS='{members}'; . v2.sh; v2 /raw/k").finish() == "1"

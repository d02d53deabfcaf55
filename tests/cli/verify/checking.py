"""Runs `etcdpy verify` in this process, and fills members with data to check."""

import io
import math
from collections.abc import Callable
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from typing import NamedTuple
from unittest import mock

from etcdpy import Client
from etcdpy.base import progress
from etcdpy.cli.common.command import run
from etcdpy.cli.verify.command import COMMAND
from tests.cli.etcdctl.cluster import Etcdctl
from tests.harness.process import Member


class Result(NamedTuple):
    code: int
    out: str
    err: str

    @property
    def totals(self) -> dict[str, str]:
        lines = dict(line.split(": ", 1) for line in self.out.splitlines())
        return {name: lines[name] for name in ("revision", "keys", "hash")}


def verify(source, *flags) -> Result:
    """Run the command, and check that it leaves the source unchanged."""
    before = _state_of(Path(source))
    # Progress goes to stderr, so it must not depend on the machine's speed. A quiet check has to
    # print none even if every step is slow.
    interval_s = 0 if {"--quiet", "-q"} & set(flags) else math.inf
    with (
        redirect_stdout(io.StringIO()) as out,
        redirect_stderr(io.StringIO()) as err,
        mock.patch.object(progress, "INTERVAL_S", interval_s),
    ):
        code = run(COMMAND, ["verify", str(source), *map(str, flags)], None)
    assert "Traceback" not in err.getvalue(), err.getvalue()
    assert _state_of(Path(source)) == before
    return Result(code, out.getvalue(), err.getvalue())


def _state_of(path: Path):
    paths = [one for one in (path, *path.rglob("*")) if one.exists()]
    return {one: (one.stat().st_size, one.stat().st_mtime_ns) for one in paths}


def flip(path: Path, offset: int, mask: int = 0x10) -> None:
    data = bytearray(path.read_bytes())
    data[offset] ^= mask
    path.write_bytes(data)


def fill(member: Member, pace: Callable[[Client], None] = lambda _: None) -> dict[str, str]:
    """Write both APIs, with history and a compaction; return the totals that the member reports.

    `pace` is called after every few writes, and after the last.
    """
    ctl = Etcdctl(member)
    with Client(member.client_url) as client:
        for number in range(110):
            client.put(f"/k/{number % 30}", f"{number:04}" * (300 if number % 3 else 2))
            if number % 20 == 0:
                member.request("PUT", f"/v2/keys/dir/{number}", {"value": "v"})
            if number == 50:
                ctl("del", "/k/1", "--prefix")
                ctl("put", "/leased", "v", "--ttl=9999")
                ctl("compaction", "20")
            pace(client)
    return {
        "revision": str(ctl.json("get", "/k", "-w", "json")["header"]["revision"]),
        "keys": ctl("count").strip(),
        "hash": str(ctl.json("endpoint", "hashkv", "-w", "json")[0]["HashKV"]["hash"]),
    }

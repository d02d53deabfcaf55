"""The time of `etcdctl import` at its defaults, in v2 and in v3.

    python -m benchmarks.importing [--release COMMIT] [--keys COUNT] [--rounds COUNT]

Each contender's own etcdctl writes to its own member. etcd's etcdctl cannot import a file, so
etcd's member gets this checkout's.
"""

import argparse
import json
import os
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from benchmarks.contenders import RELEASE, Contender
from benchmarks.http_client import require
from benchmarks.samples import Sample, table
from benchmarks.starts import UsualMember
from benchmarks.units import cpu_us
from benchmarks.v3.mutual_tls import TlsMember
from tests.harness.auth_members import LOGIN, enable_v2_auth
from tests.harness.process import Kind, Member, kinds_present
from tests.harness.releases import unpack_release
from tests.harness.secure import Files

_VALUE = "v" * 100
_KEYS_PER_DIRECTORY = 10


def measure(
    contender: Contender, directory: Path, key_count: int, rounds: int, *, is_secure: bool
) -> Iterator[Sample]:
    """Yield the wall time, and the CPU time of the command and the member together."""
    member: Member = UsualMember(contender.kind, directory)
    cases = {"v2": "2", "v3": "3"}
    flags = []
    if is_secure:
        files = Files.make(directory / "files")
        for path in (directory / "files").iterdir():  # young files are read for each handshake
            os.utime(path, (1, 1))
        member = TlsMember(contender.kind, directory, files, "m0")
        member.options = (*files.server.flags(""), *files.flags("peer-"))
        cases = {"v2 with TLS and a password": "2"}
        flags = [f"--ca-file={files.authority.path}", f"--username={LOGIN}"]
    member.sources = contender.sources
    with member:
        member.start()
        if is_secure:
            enable_v2_auth(member)
        for name, api in cases.items():
            _import(member, api, flags, f"/warm-up-{api}/", 1)
            for number in range(rounds):
                before_s = _cpu_s(member)
                began_s = time.monotonic()
                _import(member, api, flags, f"/round-{number}/", key_count)
                wall_ms = (time.monotonic() - began_s) * 1000
                case = f"import of {key_count:,} keys, {name}"
                yield Sample(case, "cpu ms", contender.name, (_cpu_s(member) - before_s) * 1000)
                yield Sample(case, "ms", contender.name, wall_ms)


def _import(member: Member, api: str, flags: list[str], prefix: str, key_count: int) -> None:
    names = (f"{prefix}{number // _KEYS_PER_DIRECTORY}/{number}" for number in range(key_count))
    done = subprocess.run(
        [
            *(sys.executable, "-P", "-m", "etcdpy.cli.etcdctl"),
            *(f"--endpoints={member.client_url}", *flags, "import", "-"),
        ],
        input=json.dumps({"prefix": prefix, "keys": dict.fromkeys(names, _VALUE)}),
        env=member.environment() | {"ETCDCTL_API": api},
        capture_output=True,
        text=True,
        check=False,
    )
    require(done.stdout.startswith(f"{key_count} added"), done.stderr)


def _cpu_s(member: Member) -> float:
    commands = resource.getrusage(resource.RUSAGE_CHILDREN)
    return commands.ru_utime + commands.ru_stime + cpu_us(member) / 1e6


def main() -> None:
    """Measure each contender in turn, and print one table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.importing")
    parser.add_argument("--release", default="", help="also measure this commit of etcdpy")
    parser.add_argument("--keys", type=int, default=4000, help="half as many with TLS")
    parser.add_argument("--rounds", type=int, default=1)
    options = parser.parse_args()
    contenders = [Contender(kind, kind) for kind in kinds_present()]
    if options.release:
        contenders.append(Contender(RELEASE, Kind.ETCDPY, unpack_release(options.release)))
    samples = list[Sample]()
    for is_secure, key_count in ((False, options.keys), (True, options.keys // 2)):
        for contender in contenders:
            if is_secure and contender.kind is Kind.ETCD:
                continue  # it runs bcrypt for each request, which would take minutes
            with tempfile.TemporaryDirectory() as place:
                samples += measure(
                    contender, Path(place), key_count, options.rounds, is_secure=is_secure
                )
    print(table(samples, [contender.name for contender in contenders]))


if __name__ == "__main__":
    main()

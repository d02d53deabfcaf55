"""The load generator for mutual TLS: a small C program, since h2load has no client certificates."""

import shutil
import subprocess
import tempfile
from pathlib import Path

import hpack

from benchmarks.v3.bare import GREETING
from benchmarks.wrk import Load
from etcdpy.http.grpc.messages import pack
from etcdpy.http.http2 import frames
from tests.harness.certificates import Pair
from tests.harness.process import ROOT, tied_to_parent

PROGRAM = ROOT / "build" / "tls-load"
MISSING = "needs a C compiler and OpenSSL's headers: apt-get install gcc libssl-dev"


def build() -> bool:
    """Compile the program; return whether that is possible here."""
    if shutil.which("cc") is None:
        return False
    PROGRAM.parent.mkdir(exist_ok=True)
    words = ["cc", "-O2", "-o", PROGRAM, Path(__file__).with_suffix(".c"), "-lssl", "-lcrypto"]
    return subprocess.run(words, check=False).returncode == 0


def run(
    url: str, message: bytes, clients: int, seconds: int, *, pair: Pair, token: str = ""
) -> Load:
    """Have each client repeat the call at `url`; with 0 seconds, connect and make it once."""
    _, _, authority, path = url.split("/", 3)
    fields = {":method": "POST", ":scheme": "https", ":path": f"/{path}", ":authority": authority}
    fields |= {"content-type": "application/grpc", "te": "trailers"}
    fields |= {"token": token} if token else {}
    encoder, stream = hpack.Encoder(), (1).to_bytes(4, "big")
    # The second call refers to the header fields that the first has put into the table.
    first, later = (
        frames.frame(frames.HEADERS, frames.END_HEADERS, stream, encoder.encode(fields))
        + frames.frame(frames.DATA, frames.END_STREAM, stream, pack(message))
        for _ in range(2)
    )
    with tempfile.TemporaryDirectory() as place:
        files = Path(place, "first"), Path(place, "next")
        files[0].write_bytes(GREETING + first)
        files[1].write_bytes(later)
        words = [PROGRAM, authority.split(":")[1], pair.cert, pair.key, clients, seconds, *files]
        output = subprocess.check_output(tied_to_parent(list(map(str, words))))
    errors, duration_us, *times_us = map(int, output.split())
    return Load.of(times_us, duration_us, errors)

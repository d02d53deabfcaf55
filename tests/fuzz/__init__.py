"""Coverage-guided fuzzing of what a member reads from clients, peers and its disk.

A target is a function that takes a scratch directory and returns a `Target`. Only
`campaign` needs atheris.

The campaign always runs in its own network namespace with only loopback, and the member cannot open
connections. An unexpected exception or a hang is a finding in every target. These rules hold too:

- `http1`, `http2` (the bytes of a client connection): an HTTP/1 status does not depend on how the
  bytes are split.
- `v2`, `gateway`, `grpc` (one request with valid framing): the member keeps running.
- `auth` (any of these five, with authentication in both APIs): without a login, nothing changes and
  no value is revealed.
- `hpack` (header blocks): the result equals that of the `hpack` library.
- `peer` (peer frames, Raft messages and commands): a command that passes validation does not stop
  the member.
- `log`, `snapshot`, `bolt` (files, also with valid checksums): the file is loaded or reported as
  damaged.
"""

from collections.abc import Callable
from typing import NamedTuple

#: Separates the parts of an input, so that a mutation need not keep lengths and checksums valid.
SEPARATOR = b"|~|"


class Target(NamedTuple):
    seeds: list[bytes]
    #: Runs an input that is not empty. Any exception is a finding.
    check: Callable[[bytes], None]

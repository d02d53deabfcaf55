"""Coverage-guided fuzzing of what a member reads from clients, peers and its disk.

A target is a function that takes a scratch directory and returns a `Target`. Only
`campaign` needs atheris.
"""

from collections.abc import Callable
from typing import NamedTuple

#: Separates the parts of an input, so that a mutation need not keep lengths and checksums valid.
SEPARATOR = b"|~|"


class Target(NamedTuple):
    seeds: list[bytes]
    #: Runs an input that is not empty. Any exception is a finding.
    check: Callable[[bytes], None]

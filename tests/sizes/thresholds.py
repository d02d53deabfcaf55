"""The size thresholds: every constant in the source that is named like one and is within a range.

A new constant needs no listing. Some of these numbers limit nothing that a write can reach, which
only costs a few draws.
"""

import re
from pathlib import Path

import etcdpy
from tests.sizes.scan import constants_in

#: Smaller numbers are tags and the sizes of fields. Larger ones mean "unlimited".
_BYTES_RANGE = range(128, 1 << 30)
_COUNT_RANGE = range(8, 100_001)

_DURATION = re.compile(r"(_|^)(S|MS|US|NS|TICKS|SECONDS)(_|$)")
_BYTES = re.compile(r"BYTES|WINDOW")
_COUNT = re.compile(r"_PER_|_(MAX|MIN|LIMIT|COUNT|KEYS|REVISIONS|VERSIONS|NODES|CHANGES|OPS)$")


def thresholds_in(sources: list[str]) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """Return the distinct sizes in bytes and the distinct counts of these modules, ascending."""
    sizes = set()
    counts = set()
    for name, value in constants_in(sources):
        if _DURATION.search(name.upper()):
            continue
        if _BYTES.search(name.upper()) and value in _BYTES_RANGE:
            sizes.add(value)
        elif _COUNT.search(name.upper()) and value in _COUNT_RANGE:
            counts.add(value)
    return tuple(sorted(sizes)), tuple(sorted(counts))


BYTE_THRESHOLDS, COUNT_THRESHOLDS = thresholds_in(
    [path.read_text() for path in sorted(Path(etcdpy.__file__).parent.rglob("*.py"))]
)

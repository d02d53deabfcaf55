"""The lists in `tests/sizes/thresholds.py` cover the source, and the draws cover the lists."""

from random import Random

from tests.sizes.draws import draw_bytes, draw_count
from tests.sizes.scan import candidates, names_in, value_of
from tests.sizes.thresholds import BYTE_THRESHOLDS, BYTES, COUNT_THRESHOLDS, COUNTS, EXEMPT, entries

LISTED = [entry for table in (BYTES, COUNTS, *EXEMPT.values()) for entry in entries(table)]


def test_every_threshold_in_the_source_is_listed_or_exempt() -> None:
    whole = tuple(f"{module}." for module, name in LISTED if name == "*")
    missing = [
        f'"{module}": "{name}"'
        for module, name in candidates(skipped=whole)
        if (module, name) not in LISTED
    ]
    assert not missing, "add to tests/sizes/thresholds.py:\n" + "\n".join(missing)


def test_every_listed_name_is_an_integer_in_the_source_and_is_listed_once() -> None:
    assert [e for e in LISTED if e[1] != "*" and type(value_of(*e)) is not int] == []
    assert [entry for entry in LISTED if LISTED.count(entry) > 1] == []


def test_the_scan_finds_constants_and_fields_but_no_durations() -> None:
    source = "A_BYTES = 1\nB: Final = 2\nC, D = 3, 4\nWAIT_MS = 5\nclass L:\n row_bytes: int = 6"
    assert list(names_in(source)) == ["A_BYTES", "B", "C", "D", "L.row_bytes"]


def test_draws_fall_below_at_and_above_every_threshold() -> None:
    random = Random(0)
    for draw, thresholds in ((draw_bytes, BYTE_THRESHOLDS), (draw_count, COUNT_THRESHOLDS)):
        drawn = {draw(random, thresholds[-1]) for _ in range(5_000)}
        assert drawn >= {threshold + step for threshold in thresholds for step in (-1, 0, 1)}

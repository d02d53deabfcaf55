"""A new feature level must have the next number and become the latest."""

from etcdpy.base import levels


def test_levels_have_no_gaps_and_end_with_the_latest() -> None:
    named = [
        number for name, number in vars(levels).items() if type(number) is int and name != "LATEST"
    ]
    assert named == list(levels.LEVELS)

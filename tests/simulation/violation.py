"""The exception for a violated invariant, in its own module so that every checker can use it."""


class Violation(Exception):
    """An invariant was violated. `invariant` names it, and the message gives the details."""

    def __init__(self, invariant: str, text: str) -> None:
        super().__init__(f"{invariant}: {text}")
        self.invariant = invariant

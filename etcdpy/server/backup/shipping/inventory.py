"""`Inventory`: what one leader has learned about objects by uploading and reading them."""

from collections.abc import Callable


class Inventory:
    """Judges a listing, which shows only names and sizes. Any thread may call the methods."""

    def __init__(self) -> None:
        self._sizes: dict[str, int | None] = {}  # stored size by name; None if it is damaged

    def note_intact(self, name: str, size_bytes: int) -> None:
        """Record an object that has been uploaded, or read back without damage."""
        self._sizes[name] = size_bytes

    def note_damaged(self, name: str) -> None:
        """Record an object that could not be read back."""
        self._sizes[name] = None

    def is_sound(self, name: str, size_bytes: int) -> bool:
        """Return whether a listed object may be intact. That includes those not read yet."""
        return self._sizes.get(name, size_bytes) == size_bytes

    def keep_only(self, is_needed: Callable[[str], bool]) -> None:
        """Forget the other objects, which limits the memory."""
        for name in list(self._sizes):
            if not is_needed(name):
                del self._sizes[name]

"""Backlog: what of one call's answers its client has not taken.

Whole messages are kept as they are; parts of a large one are drawn only when there is room for
them, so that it costs no more memory than a frame.
"""

from collections import deque
from collections.abc import Iterator


class SendQueue:
    """`buffered_bytes` are of whole messages; an iterator's are not made yet."""

    __slots__ = ("_items", "_piece", "buffered_bytes")

    def __init__(self) -> None:
        self._items: deque[bytes | Iterator[bytes]] = deque()
        self._piece: memoryview | None = None  # what is left of the first one's
        self.buffered_bytes = 0

    def add(self, data: bytes) -> None:
        """Keep bytes."""
        self._items.append(data)
        self.buffered_bytes += len(data)

    def add_parts(self, size: int, parts: Iterator[bytes]) -> None:
        """Take what makes up `size` bytes."""
        self._items.append(_check_size(size, parts))

    def pop(self, size: int) -> list[bytes | memoryview]:
        """Return the next `size` bytes, less if there are no more.

        Raises: whatever the iterators raise; ValueError if one had not the size that it was to.
        """
        pieces: list[bytes | memoryview] = []
        while size > 0:
            piece = self._piece or self._next_piece()
            if piece is None:
                break
            pieces.append(piece[:size])
            if len(piece) > size:
                self._piece = piece[size:]
            else:
                self._end_piece()
            size -= len(piece)
        return pieces

    def _next_piece(self) -> memoryview | None:
        items = self._items
        while items:
            first = items[0]
            if isinstance(first, bytes):
                return memoryview(first)
            for piece in first:
                if piece:
                    return memoryview(piece)
            items.popleft()
        return None

    def _end_piece(self) -> None:
        self._piece = None
        first = self._items[0]
        if isinstance(first, bytes):
            self._items.popleft()
            self.buffered_bytes -= len(first)


def _check_size(size: int, parts: Iterator[bytes]) -> Iterator[bytes]:
    """Pass on what makes up a message of `size` bytes, no more and no less."""
    for part in parts:
        size -= len(part)
        if size < 0:
            break
        yield part
    if size:
        raise ValueError("an answer has not the size that was announced")

"""The interface to the place that holds a continuous backup."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple, Protocol

from etcdpy.base.errors import FatalError


class BackupError(FatalError):
    """A target failed, or an object cannot be used. The message names the object and the cause.

    This ends a restore. A member only logs it and tries again.
    """


class MissingObjectError(BackupError):
    """The target has no object with the requested name."""


class Listed(NamedTuple):
    """An object in a listing. `modified_s` is Unix time, by the target's clock."""

    name: str
    size_bytes: int
    modified_s: float


class Target(Protocol):
    """Stores objects under names with slashes. Any thread may call the methods.

    They all block, and raise BackupError.
    """

    #: The location, for messages. It has no credentials and no trailing slash.
    url: str

    def put(self, name: str, data: bytes) -> None:
        """Store an object durably. Readers see either all of it or nothing."""

    def get(self, name: str) -> bytes:
        """Return an object. Raises: MissingObjectError."""

    def list_objects(self, folder: str, after: str = "", before: str = "") -> Iterator[Listed]:
        """Yield the objects directly in `folder` whose full names sort after `after`, in order.

        `before` ends the listing early. A server that does not sort may then omit earlier objects.
        """

    def has_objects(self, folder: str) -> bool:
        """Return whether any object is directly in `folder`. This is cheaper than a listing."""

    def list_folders(self) -> list[str]:
        """Return the top-level folders in order. A location that was never written has none."""

    def delete(self, names: Sequence[str]) -> None:
        """Remove objects. Those that do not exist are ignored."""

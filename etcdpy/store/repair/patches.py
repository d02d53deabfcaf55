"""A repair in place. It is planned while the store is read, and applied once all has been read."""

from typing import NamedTuple

from etcdpy.store.disk.files import Files, opened
from etcdpy.store.findings import Repaired


class Patch(NamedTuple):
    """The right content for the damaged bytes of a file.

    Overwriting needs no free space, and a crash leaves no more than those bytes damaged.
    """

    finding: Repaired  # names the file
    offset: int
    data: bytes
    is_end: bool  # the file ends after `data`

    def apply(self, files: Files) -> Repaired:
        """Change the file durably, and return the finding to log. Raises: FatalError."""
        with opened(files, self.finding.path, "repair") as handle:
            files.write(handle, self.offset, self.data)
            if self.is_end:
                files.truncate(handle, self.offset + len(self.data))
            files.fdatasync(handle)
        return self.finding

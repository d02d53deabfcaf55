"""The backup target that all machines share, in memory and on virtual time."""

import time
from importlib import import_module

from tests.simulation.whole.system.kernel import KERNEL, current_process

URL = "/backup"
REQUEST_S = (1e-3, 2e-2)


class Bucket:
    """Implements the product's `Target`."""

    url = URL

    def __init__(self):
        self._shared: dict[str, tuple[bytes, float]] = {}  # with the time of the write
        self.local: dict[str, dict] = {}  # what a machine sees instead, if it lacks the mount
        self.is_reachable = True

    @property
    def objects(self) -> dict[str, tuple[bytes, float]]:
        return self.local.get(current_process().machine.name, self._shared)

    def _request(self) -> None:
        KERNEL.sleep(KERNEL.random.uniform(*REQUEST_S))
        if not self.is_reachable:
            raise _target().BackupError(f"cannot reach {URL}")

    def put(self, name: str, data: bytes) -> None:
        self._request()
        self.objects[name] = bytes(data), time.time()

    def get(self, name: str) -> bytes:
        self._request()
        if name not in self.objects:
            raise _target().MissingObjectError(f"{name} is missing")
        return self.objects[name][0]

    def list_objects(self, folder: str, after: str = "", before: str = ""):
        self._request()
        for name, (data, written_s) in sorted(self.objects.items()):
            if name.rpartition("/")[0] == folder and after < name < (before or "~"):
                yield _target().Listed(name, len(data), written_s)

    def has_objects(self, folder: str) -> bool:
        return any(self.list_objects(folder))

    def list_folders(self) -> list[str]:
        self._request()
        return sorted({name.partition("/")[0] for name in self.objects if "/" in name})

    def delete(self, names) -> None:
        self._request()
        for name in names:
            self.objects.pop(name, None)


def _target():
    """The product must be imported only after the clocks and threads have been replaced."""
    return import_module("etcdpy.server.backup.target")


BUCKET = Bucket()

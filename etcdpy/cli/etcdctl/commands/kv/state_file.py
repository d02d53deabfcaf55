"""`--state`: saves the last processed revision, so that a watch or a mirror can resume from it."""

import json
import sys
from pathlib import Path

from etcdpy.base.go.os_errors import reason_of
from etcdpy.base.system.paths import exists
from etcdpy.base.system.small_files import replacing
from etcdpy.cli.etcdctl.errors import CtlError
from etcdpy.cli.etcdctl.output.terminal import printable


class StateFile:
    """A file that stores one revision of one cluster. `revision` is 0 until the first save."""

    def __init__(self, name: str, keys: bytes) -> None:
        """Load the file if it exists. `keys` identifies the watched or mirrored range.

        Raises: CtlError if the file is invalid or was saved for another range.
        """
        self.revision = 0
        self._path = Path(name)
        self._keys = printable(keys)
        self._cluster = ""
        self._saved_bytes = 0  # the file's size after the last save
        try:
            state = json.loads(self._path.read_bytes())
            self.revision = int(state["revision"])
            self._cluster = str(state["cluster"])
            saved_keys = state["keys"]
        except FileNotFoundError:
            return
        except OSError as error:
            raise self._error(reason_of(error)) from None
        except KeyError, TypeError, ValueError:
            raise self._error("not a state file of `watch` or `make-mirror`") from None
        if saved_keys != self._keys:
            raise self._error(
                f"this state file was saved for a different key range: {printable(str(saved_keys))}"
            )

    def check(self, cluster_id: int) -> None:
        """Check that the saved revision belongs to this cluster. Raises: CtlError."""
        cluster = f"{cluster_id:x}"
        if self._cluster not in ("", cluster):
            raise self._error(f"this state file belongs to cluster {printable(self._cluster)}")
        self._cluster = cluster

    def save(self, revision: int) -> None:
        """Record that all changes up to `revision` have been processed. Raises: OSError."""
        self.revision = revision
        state = {"revision": revision, "cluster": self._cluster, "keys": self._keys}
        data = f"{json.dumps(state)}\n".encode()
        if len(data) == self._saved_bytes and exists(self._path):
            # A sync for each change would be too slow. Only digits in the first sector differ, so
            # a power loss leaves a valid file, at worst with an earlier revision.
            with self._path.open("r+b") as file:
                file.write(data)
            return
        with replacing(self._path) as new_file:
            new_file.write(data)
        self._saved_bytes = len(data)

    def explain_compaction(self) -> None:
        """Print how to recover when the changes after the saved revision have been compacted."""
        text = (
            f"{printable(str(self._path))} refers to a compacted revision: delete it to start over"
        )
        print(f"etcdctl: {text}", file=sys.stderr)

    def _error(self, problem: str) -> CtlError:
        return CtlError(f"{printable(str(self._path))}: {problem}")

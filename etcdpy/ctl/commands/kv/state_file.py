"""StateFile: up to which revision a long command has come, so that the next one goes on there."""

import json
import sys
from pathlib import Path

from etcdpy.base.os_errors import reason_of
from etcdpy.ctl.errors import CtlError
from etcdpy.ctl.output.terminal import printable


class StateFile:
    """A file with one revision of one cluster; `revision` is 0 before there is one."""

    def __init__(self, name: str, keys: bytes) -> None:
        """`keys` tells which ones it is about.  Raises: CtlError for a file of something else."""
        self.revision = 0
        self._path = Path(name)
        self._keys = printable(keys)
        self._cluster = ""
        try:
            found = json.loads(self._path.read_bytes())
            self.revision, self._cluster = int(found["revision"]), str(found["cluster"])
            saved_keys = found["keys"]
        except FileNotFoundError:
            return
        except OSError as error:
            raise self._error(reason_of(error)) from None
        except (KeyError, TypeError, ValueError):
            raise self._error("this is no state of a watch or a mirror") from None
        if saved_keys != self._keys:
            raise self._error(f"this is the state for {printable(str(saved_keys))}")

    def check(self, cluster_id: int) -> None:
        """See whether this is the cluster that the revision belongs to.  Raises: CtlError."""
        cluster = f"{cluster_id:x}"
        if self._cluster not in ("", cluster):
            raise self._error(f"this is the state for the cluster {printable(self._cluster)}")
        self._cluster = cluster

    def save(self, revision: int) -> None:
        """Remember that all up to a revision is done.  Raises: OSError."""
        self.revision = revision
        state = {"cluster": self._cluster, "keys": self._keys, "revision": revision}
        part = self._path.with_name(self._path.name + ".part")
        part.write_text(json.dumps(state) + "\n")
        part.replace(self._path)

    def explain_compaction(self) -> None:
        """Say what to do if what came behind the revision is gone."""
        text = f"{printable(str(self._path))} is too old: remove it to begin anew"
        print(f"etcdctl: {text}", file=sys.stderr)

    def _error(self, problem: str) -> CtlError:
        return CtlError(f"{printable(str(self._path))}: {problem}")

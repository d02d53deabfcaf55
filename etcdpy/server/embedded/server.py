"""`etcdpy.Server`: one member inside a Python program."""

import asyncio
import os
from pathlib import Path
from typing import Final

from etcdpy.exceptions import ConfigError
from etcdpy.server.embedded.life_cycle import LifeCycle
from etcdpy.server.embedded.readiness import Joining
from etcdpy.server.embedded.settings import parse_settings
from etcdpy.server.embedded.slot import Slot
from etcdpy.server.settings.config import Config

#: The file in which a `Cluster` keeps its members' peer URLs.
PEERS_NAME: Final = "cluster.json"


class Server(LifeCycle):
    """An etcd server that serves the v2 and v3 APIs from inside this process.

    `with Server()` runs it in a background thread, and `async with Server()` on the running event
    loop. It logs to the `etcdpy` logger, and changes no setting of the process.
    """

    def __init__(
        self, *, data_dir: str | os.PathLike[str] | None = None, **settings: object
    ) -> None:
        """Check the settings. Nothing is opened until the server starts.

        Without `data_dir`, the data is kept in a temporary directory that `stop` removes.
        `settings` are the flags of the `etcdpy` command with underscores, such as
        `quota_backend_bytes=1 << 30`. By default the server listens on free loopback ports.

        A setting is a string as on the command line, or a number, boolean, list, path or
        `timedelta`. A number has the flag's own unit, so `election_timeout` is in milliseconds, a
        periodic `auto_compaction_retention` is in hours, and durations are in seconds. The server
        does not read `ETCD_*` variables, and rejects `config_file` and the logging and proxy flags.

        Raises: ConfigError.
        """
        super().__init__([Slot(parse_settings({"data_dir": data_dir, **settings}))])

    @property
    def name(self) -> str:
        """The member's name."""
        return self._slots[0].config.name

    @property
    def client_url(self) -> str:
        """The first advertised client URL. It is known once the server has been started."""
        return self._get_config("client_url").advertise_client_urls[0]

    @property
    def peer_url(self) -> str:
        """The first advertised peer URL. It is known once the server has been started."""
        return self._get_config("peer_url").initial_advertise_peer_urls[0]

    @property
    def data_dir(self) -> Path:
        """The data directory. A temporary one is known once the server has been started."""
        return Path(self._slots[0].given.get("data_dir") or self._get_config("data_dir").data_dir)

    def __repr__(self) -> str:
        state = self.client_url if self._slots[0].is_running else "stopped"
        return f"<etcdpy.Server {self.name!r} {state}>"

    def _get_config(self, wanted: str) -> Config:
        if not self._slots[0].has_started:
            raise RuntimeError(f"{wanted} is not known yet; call start() or use a `with` block")
        return self._slots[0].config

    def _is_part_of_cluster(self) -> bool:
        return self._slots[0].is_in_cluster

    def _launch(self, host_loop: asyncio.AbstractEventLoop | None) -> None:
        slot = self._slots[0]
        if slot.is_in_cluster and not slot.values:
            raise RuntimeError(
                "this server belongs to a Cluster that is stopped; start the cluster"
            )
        root = slot.given.get("data_dir")
        if root and os.path.exists(os.path.join(root, PEERS_NAME)):
            raise ConfigError(f"{root} is the directory of a whole cluster; open it with Cluster")
        if not slot.is_running:
            slot.bind()
            slot.launch(host_loop, Joining())

    def _release(self) -> None:
        slot = self._slots[0]
        if not slot.is_in_cluster:
            slot.release()
        elif slot.values:
            slot.instance = None
            slot.reserve_ports()


def slot_of(server: Server) -> Slot:
    """Return the internal state of a server, for the other modules of this package."""
    return server._slots[0]  # noqa: SLF001 - a method would be public

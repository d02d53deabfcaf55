"""Runs a member's bootstrap on real files, without starting the member."""

import asyncio
from functools import partial
from pathlib import Path

from etcdpy.server.bootstrap.bootstrap import InitialState, restart
from etcdpy.server.settings.config import Config
from etcdpy.server.start.loop import Starter
from etcdpy.server.start.site import Site
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import OsFiles
from tests.harness.fake_peer import FakePeer


async def start_up(config: Config, data_dir: DataDir) -> InitialState:
    """Run a member's start on an open directory. It neither waits nor repairs anything."""
    without_waits = {"auto_repair": False, "join": (), "if_empty": "new"}
    config = config.model_copy(update=without_waits)
    site = Site(data_dir.files, lambda: data_dir, lambda _: None, None, partial(restart, config))
    return await Starter(config, site).run()


class Start:
    """Bootstraps a member in `path`. As a context manager, it closes the files on exit.

    `peer` plays the other members. Its URL replaces `PEER` in `initial_cluster`.
    """

    def __init__(self, path: Path, peer: FakePeer | None = None, **settings: object) -> None:
        self._settings = {"data_dir": str(path / "data"), **settings}
        self._peer = peer
        self.data_dir = DataDir.open(OsFiles(), str(self._settings["data_dir"]))
        try:
            self.found: InitialState = asyncio.run(self._start())
        except BaseException:
            self.data_dir.close()
            raise

    async def _start(self) -> InitialState:
        if self._peer is None:
            return await start_up(Config(**self._settings), self.data_dir)
        async with self._peer as peer:
            cluster = str(self._settings["initial_cluster"]).replace("PEER", peer.url)
            for fields in peer.members:
                fields["peerURLs"] = [url.replace("PEER", peer.url) for url in fields["peerURLs"]]
            settings = {**self._settings, "initial_cluster": cluster}
            return await start_up(Config(**settings), self.data_dir)

    def __enter__(self) -> InitialState:
        return self.found

    def __exit__(self, *_: object) -> None:
        self.found.storage.close()
        self.data_dir.close()

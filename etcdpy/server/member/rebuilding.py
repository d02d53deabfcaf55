"""Starts a member that has no usable snapshot, by fetching one from a peer."""

import logging

from etcdpy.cluster.membership.journal import Action
from etcdpy.server.bootstrap.bootstrap import InitialState, restart
from etcdpy.server.bootstrap.tls_setup import MemberTls
from etcdpy.server.healing.listening import serving
from etcdpy.server.healing.state_fetching import NoDonorError, StateFetcher
from etcdpy.server.member.servers import Listeners
from etcdpy.server.settings.config import Config
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.repair.recovery import NoSnapshotError

log = logging.getLogger("etcdpy.etcdserver")


async def rebuild(
    config: Config,
    data_dir: DataDir,
    listeners: Listeners,
    tls: MemberTls,
    problem: NoSnapshotError,
) -> InitialState:
    """Return the member's state. `problem` is why its own could not be loaded, with the remedy.

    Raises: `problem` if no peer can help; ConfigError; FatalError.
    """
    try:
        detail = await _fetch(config, data_dir, listeners, tls, str(problem))
    except NoDonorError as error:
        log.warning("cannot fetch a snapshot from a peer: %s", error)
        raise problem from None
    start = await restart(config, data_dir)
    return start._replace(actions=((Action.FETCH_SNAPSHOT, detail),))


async def _fetch(
    config: Config, data_dir: DataDir, listeners: Listeners, tls: MemberTls, problem: str
) -> str:
    fetcher = StateFetcher(config, data_dir)
    log.warning("asking the peers for a snapshot; unless one of them provides it: %s", problem)
    clients = [*listeners.clients, *listeners.metrics]
    async with serving(fetcher.waiting, clients, listeners.peers, tls):
        return await fetcher.run(tls.dialing)

"""Empties a guest role that got all keys by default, from etcd or from etcdpy 1.0.

Each member looks for one when it starts, which covers upgrades, imports and restores. Any update
marks the role as edited, so a permission that is granted again stays.
"""

import logging
from typing import Final

from etcdpy.base.errors import EtcdError
from etcdpy.base.loops import sleep
from etcdpy.server.access.v2 import documents
from etcdpy.server.access.v2.rules import NEW_GUEST_ROLE
from etcdpy.server.access.v2.store import GUEST_KEY, is_default_guest
from etcdpy.server.v2.auth.changes import Storage
from etcdpy.tree.command import Command, CommandKind

log = logging.getLogger("etcdpy.etcdserver.auth")

RETRY_INTERVAL_S: Final = 1.0
_EMPTIED: Final = (
    "emptying v2's role guest, which gave clients without a login access to all keys by default;"
    " to undo that, run: ETCDCTL_API=2 etcdctl --username root role grant guest --path '/*'"
    " --readwrite"
)


async def empty_default_guest(storage: Storage) -> None:
    """Return once there is no default guest. Without a quorum that takes long, so use a task.

    The member must have applied a proposal of its own, so that its state is recent.
    """
    is_logged = False
    while (file := storage.tree.find_node(GUEST_KEY)) is not None and is_default_guest(file):
        # Log first, because a write that times out, or that a crash interrupts, may be applied.
        if not is_logged:
            log.warning(_EMPTIED)
            is_logged = True
        command = Command(
            CommandKind.COMPARE_AND_SWAP,
            storage.now_ns(),
            GUEST_KEY,
            documents.render_role(NEW_GUEST_ROLE),
            prev_index=file.modified_index,
        )
        try:
            await storage.propose(command)
        except EtcdError:  # somebody else has changed the role, or the cluster cannot write
            await sleep(RETRY_INTERVAL_S)

"""Builds a member's `Access`, and has the open watches checked when users or roles change.

Both state machines report such a change before they apply the next entry, and a snapshot replaces
both stores before any watcher gets its events. Events themselves are therefore never checked.
"""

from etcdpy.base.loops import running_loop
from etcdpy.server.access.checks import Access
from etcdpy.server.access.v3_users import V3Users
from etcdpy.server.credentials.password_service import PasswordService
from etcdpy.server.credentials.tokens import open_tokens
from etcdpy.server.replica.replica import Replica
from etcdpy.server.settings.config import Config
from etcdpy.server.v2.auth.open_watches import OpenWatches
from etcdpy.server.v3.watch.service import WatchMethod


def make_access(
    config: Config, replica: Replica, secrets: PasswordService, *, has_one_root: bool
) -> Access:
    """Return the member's `Access`. Raises: ConfigError if a key file for tokens is invalid."""
    last_index = replica.storage.last_index()
    tokens = open_tokens(
        config.token_options,
        replica.kv_machine,
        config.auth_token_ttl_s,
        running_loop().time,
        since=last_index,
        since_term=replica.storage.term(last_index),
    )
    v3 = V3Users(replica.kv_machine, tokens, secrets, replica.status, replica.linearizer.read)
    return Access(replica.policy, v3, has_one_root=has_one_root)


def guard_watches(replica: Replica, v2_watches: OpenWatches, v3_watches: WatchMethod) -> None:
    """Check the watches of both APIs whenever the users or roles of either API change.

    The state machines report such a change before they apply the next entry, and before they pass
    on the events of a snapshot. So no watch gets a value that was written after it lost its
    permission. The change is also counted, for the requests that wait after their check.
    """

    def recheck() -> None:
        replica.policy.changes_count += 1
        v2_watches.recheck()
        v3_watches.recheck()

    replica.tree_machine.on_access_change = recheck
    replica.kv_machine.on_access_change = recheck

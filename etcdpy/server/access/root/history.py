"""The replicated record from which a member tells an edited password file from a stale one.

It is an ordinary file beside v2's users, so snapshots and backups include it, and a member of any
release stores it. The rule that reads it is in `verdict`.
"""

import json
from collections.abc import Collection
from typing import Final

from etcdpy.server.access.v2.store import AUTH_ROOT
from etcdpy.tree.command import Command, CommandKind
from etcdpy.tree.tree import Tree

HISTORY_PATH: Final = AUTH_ROOT + b"/root-passwords"
#: An edit is compared with each hash, which takes 60 ms at bcrypt's default cost.
HASHES_MAX: Final = 100
#: Each replacement of a member adds a store. One that is dropped and still runs adds itself again.
STORES_MAX: Final = 64


class PasswordHistory:
    """Root's password hashes, as one member has applied them at one moment."""

    def __init__(self, tree: Tree) -> None:
        file = tree.find_node(HISTORY_PATH)
        self._index = 0 if file is None else file.modified_index
        # By hash, oldest first: the stores whose password file has matched it.
        self._stores: dict[str, list[str]] = {} if file is None else json.loads(file.value)

    @property
    def is_empty(self) -> bool:
        """Whether no member with a password file has served this cluster yet."""
        return not self._stores

    def has_matched(self, store: str, hashed: str) -> bool:
        """Return whether a store's password file has matched a hash that root still has."""
        return store in self._stores.get(hashed, ())

    def list_former(self, current: Collection[str]) -> list[str]:
        """Return the hashes that root no longer has, newest first."""
        return [hashed for hashed in reversed(self._stores) if hashed not in current]

    def find_update(self, current: Collection[str], store: str, now_ns: int) -> Command | None:
        """Return the command that records root's hashes, or None if they are recorded.

        `store` is the store whose file matches them all, or "". The command fails if another member
        has changed the record meanwhile.
        """
        if all(self._has_record(store, hashed) for hashed in current):
            return None
        updated: dict[str, list[str]] = {old: [] for old in self._stores if old not in current}
        for hashed in sorted(current):
            stores = self._stores.get(hashed, [])
            if store and store not in stores:
                stores = [*stores, store]
            updated[hashed] = stores[-STORES_MAX:]
        value = json.dumps(dict(list(updated.items())[-HASHES_MAX:])).encode()
        if not self._index:
            return Command(CommandKind.CREATE, now_ns, HISTORY_PATH, value)
        kind = CommandKind.COMPARE_AND_SWAP
        return Command(kind, now_ns, HISTORY_PATH, value, prev_index=self._index)

    def _has_record(self, store: str, hashed: str) -> bool:
        return self.has_matched(store, hashed) if store else hashed in self._stores

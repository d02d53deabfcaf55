"""Decides whether authentication makes the peer port require proofs (`cluster.peers.proofs`).

A verified certificate is no substitute, because applications often have one from the same CA.
"""

from etcdpy.base.go.urls import TLS_SCHEMES
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.server.access.policy import OPEN, OUTSIDE_APIS, V2_ROOT, V3_ROOT, Policy
from etcdpy.server.access.root.accounts import find_v2_hash, find_v3_hash
from etcdpy.server.bootstrap.bootstrap import InitialState
from etcdpy.server.settings.config import Config
from etcdpy.tree.stored_membership import find_store_id


class PeerGuard:
    """Reads the state of authentication in both APIs, as this member has applied it."""

    def __init__(
        self, config: Config, start: InitialState, policy: Policy, kv_machine: KVStateMachine
    ) -> None:
        self._tree = start.tree
        self._policy = policy
        self._kv_machine = kv_machine
        self._member_id = start.member_id
        self._has_root_password = config.has_root_password
        has_ca = config.peer_client_cert_auth or bool(config.peer_trusted_ca_file)
        schemes = {url.partition("://")[0] for url in config.listen_peer_urls}
        #: Whether only a process with a certificate reaches the peer port.
        self.verifies_peers = has_ca and schemes.issubset(TLS_SCHEMES)
        hard_state, _ = start.storage.initial_state()
        # Before the first election, the log has only the entries that add the initial members.
        has_seen_election = hard_state.term > 1
        self._replay_index = hard_state.commit if has_seen_election else 0

    def is_on(self, applied_index: int, *, has_guarded_peer: bool) -> bool:
        """Return whether the port is guarded: authentication is enabled, or may turn out to be."""
        if self._has_root_password or self._policy.mode() != OPEN:
            return True
        # After a restart, the entry that enables authentication may not have been replayed yet.
        if applied_index < self._replay_index:
            return True
        # A new member has caught up once it has applied the entry that publishes its store.
        return has_guarded_peer and not find_store_id(self._tree, self._member_id)

    def list_root_hashes(self) -> list[str]:
        """Return the hashes of root's passwords, except one that any client could have set."""
        rule = OUTSIDE_APIS[self._policy.mode()]
        hashes = []
        if rule is not V2_ROOT:
            hashes.append(find_v3_hash(self._kv_machine.store.users))
        if rule is not V3_ROOT:
            hashes.append(find_v2_hash(self._policy.v2_store))
        return [hashed for hashed in hashes if hashed]

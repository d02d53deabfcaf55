"""Encodes configuration changes and applies them to the member list in the v2 tree.

Raft knows only a member's ID. The change's context carries the peer URLs and a token. The token is
a request ID that lets the proposer recognize its own change. An automatic change has further
fields: a `_Joiner`, the URLs that a move replaces or the reason for a removal, and a digest of the
member list that it was decided on. Whether a change takes effect depends only on the tree, so every
member reaches the same result.

Source: spec/v2/members.md sections 1 and 3.2.
"""

import hashlib
import logging
from collections.abc import Sequence
from typing import Any, NamedTuple

import msgpack

from etcdpy.base.go.urls import parse_urls
from etcdpy.consensus.codec import decode_conf_change
from etcdpy.consensus.messages import ConfChange, ConfChangeKind
from etcdpy.tree import stored_membership
from etcdpy.tree.stored_membership import Member, MembershipFailure, Removal
from etcdpy.tree.tree import Tree

log = logging.getLogger("etcdpy.etcdserver.membership")

#: Follows the `_Joiner` of a learner that replaces a standby.
_WAS_STANDBY = {"was_standby": True}


class _Joiner(NamedTuple):
    """The attributes of a learner that the cluster adds by itself."""

    store_id: bytes
    name: str
    client_urls: tuple[str, ...]
    repairs: tuple[int, ...]


def change_to_join(member: Member, store_id: bytes) -> ConfChange:
    """Return the change that adds a managed learner, and binds its ID to a store."""
    joiner = _Joiner(store_id, member.name, member.client_urls, member.repairs)
    marks = [_WAS_STANDBY] if member.was_standby else []
    context = _context(member.peer_urls, b"", *joiner, *marks)
    return ConfChange(ConfChangeKind.ADD_LEARNER, member.id, context)


def decided_on(change: ConfChange, term: int, listed: Sequence[Member]) -> ConfChange:
    """Return `change`, valid only under the leader of `term` and while the members are `listed`.

    Raft queues a change behind any other, such as an operator's that the leader has not seen yet.
    """
    peer_urls, token, others = _fields(change)
    context = _context(peer_urls, token, *others, {"members": _digest(listed)})
    return change._replace(context=context, term=term)


def with_token(change: ConfChange, token: bytes) -> ConfChange:
    """Return `change` with another token."""
    peer_urls, _, others = _fields(change)
    return change._replace(context=_context(peer_urls, token, *others))


def change_to_add(member: Member, token: bytes = b"") -> ConfChange:
    """Return the change that adds `member` as a voter, or as a learner if it is one."""
    kind = ConfChangeKind.ADD_LEARNER if member.is_learner else ConfChangeKind.ADD_VOTER
    return ConfChange(kind, member.id, _context(member.peer_urls, token))


def change_to_update(member_id: int, peer_urls: Sequence[str], token: bytes = b"") -> ConfChange:
    """Return the change that updates a member's peer URLs."""
    return ConfChange(ConfChangeKind.UPDATE, member_id, _context(peer_urls, token))


def change_to_move(member: Member, peer_urls: Sequence[str]) -> ConfChange:
    """Return the change that moves `member` to `peer_urls`, unless its URLs change first."""
    return ConfChange(ConfChangeKind.UPDATE, member.id, _context(peer_urls, b"", member.peer_urls))


def change_to_remove(
    member_id: int, token: bytes = b"", reason: Removal | None = None
) -> ConfChange:
    """Return the change that removes a member. A removal by an operator has no `reason`."""
    context = _context((), token) if reason is None else _context((), token, reason.value)
    return ConfChange(ConfChangeKind.REMOVE, member_id, context)


def peer_urls_of(change: ConfChange) -> tuple[str, ...]:
    """Return the peer URLs that a change carries; none for a removal."""
    peer_urls, _, _ = _fields(change)
    return tuple(peer_urls)


def token_of(change: ConfChange) -> bytes:
    """Return the token that the proposer gave the change."""
    _, token, _ = _fields(change)
    return bytes(token)


def check_data(data: bytes) -> None:
    """Validate the data of a configuration change that a peer has sent.

    Raises: PeerError or ValueError if the change is malformed or has no valid peer URLs.
    """
    change = decode_conf_change(data)
    peer_urls, token, _ = _fields(change)
    if type(token) is not bytes or type(peer_urls) is not tuple:
        raise ValueError("the configuration change lacks peer URLs or a token")
    if not all(type(url) is str for url in peer_urls):
        raise ValueError("a peer URL is not a string")
    if change.kind != ConfChangeKind.REMOVE and not parse_urls(peer_urls):
        raise ValueError("the member has no peer URLs")
    if _find_joiner(change) is None and change.replaces:
        raise ValueError("a replacement lacks its attributes")


def apply_change(tree: Tree, change: ConfChange, cluster_id: int) -> MembershipFailure | None:
    """Apply `change` to the member list; return why it was rejected, or None on success."""
    failure = apply_silently(tree, change)
    if failure is not None:
        log.warning(
            "rejected a configuration change for member %x: %s", change.member_id, failure.value
        )
    elif change.kind == ConfChangeKind.REMOVE:
        log.info("removed member %x from cluster %x", change.member_id, cluster_id)
    else:
        if change.replaces:
            log.info("removed member %x from cluster %x", change.replaces, cluster_id)
        verb = "updated" if change.kind == ConfChangeKind.UPDATE else "added"
        urls = " ".join(peer_urls_of(change))
        log.info("%s member %x [%s] to cluster %x", verb, change.member_id, urls, cluster_id)
    return failure


def format_member(member: Member) -> str:
    """Format a member as etcd does in its log and error messages."""
    return (
        f"{{ID:{member.id:x} RaftAttributes:{{PeerURLs:[{' '.join(member.peer_urls)}]"
        f" IsLearner:{str(member.is_learner).lower()}}}"
        f" Attributes:{{Name:{member.name} ClientURLs:[{' '.join(member.client_urls)}]}}}}"
    )


def apply_silently(tree: Tree, change: ConfChange) -> MembershipFailure | None:
    """Like `apply_change`, but without a log line."""
    # The members' nodes in the v2 tree have no TTL, so the time does not matter.
    now_ns = 0
    if _is_outdated(tree, change):
        return MembershipFailure.OUTDATED
    if change.kind == ConfChangeKind.REMOVE:
        return stored_membership.remove_member(tree, change.member_id, now_ns, _find_reason(change))
    if joiner := _find_joiner(change):
        urls = peer_urls_of(change)
        (store_id, name, client_urls, repairs) = joiner
        _, _, others = _fields(change)
        member = Member(
            change.member_id,
            urls,
            name,
            client_urls,
            is_learner=True,
            is_managed=True,
            repairs=repairs,
            was_standby=_WAS_STANDBY in others,
        )
        return stored_membership.join_member(tree, member, store_id, change.replaces, now_ns)
    if change.kind == ConfChangeKind.UPDATE:
        return _apply_update(tree, change, now_ns)
    is_learner = change.kind == ConfChangeKind.ADD_LEARNER
    member = Member(change.member_id, peer_urls_of(change), is_learner=is_learner)
    if not is_learner and _is_learner(tree, change.member_id):
        return stored_membership.promote_member(tree, change.member_id, now_ns)
    return stored_membership.add_member(tree, member, now_ns)


def _apply_update(tree: Tree, change: ConfChange, now_ns: int) -> MembershipFailure | None:
    urls = peer_urls_of(change)
    _, _, others = _fields(change)
    if others:  # only a move has further fields
        old_urls = others[0]
        return stored_membership.move_member(tree, change.member_id, urls, old_urls, now_ns)
    return stored_membership.update_member_urls(tree, change.member_id, urls, now_ns)


def _is_outdated(tree: Tree, change: ConfChange) -> bool:
    _, _, others = _fields(change)
    conditions = [extra for extra in others if type(extra) is dict and "members" in extra]
    return any(
        condition["members"] != _digest(stored_membership.list_members(tree))
        for condition in conditions
    )


def _digest(listed: Sequence[Member]) -> bytes:
    """Return a hash of the members' attributes that configuration changes can alter."""
    rows = sorted((member.id, member.is_learner, member.peer_urls) for member in listed)
    return hashlib.sha256(msgpack.packb(rows)).digest()[:16]


def _is_learner(tree: Tree, member_id: int) -> bool:
    return any(m.id == member_id and m.is_learner for m in stored_membership.list_members(tree))


def _find_reason(change: ConfChange) -> str:
    """Return why the cluster removes a member by itself, or ""."""
    _, _, others = _fields(change)
    return str(others[0]) if others and others[0] in tuple(Removal) else ""


def _find_joiner(change: ConfChange) -> _Joiner | None:
    """Raises: ValueError if the change has malformed attributes."""
    _, _, others = _fields(change)
    attributes = others[: len(_Joiner._fields)]
    if not attributes or change.kind != ConfChangeKind.ADD_LEARNER:
        return None
    if not _has_joiner_types(attributes):
        raise ValueError("the new member's attributes are malformed")
    return _Joiner(*attributes)


def _has_joiner_types(attributes: list[Any]) -> bool:
    if [type(attribute) for attribute in attributes] != [bytes, str, tuple, tuple]:
        return False
    _, _, client_urls, repairs = attributes
    has_text_urls = all(type(url) is str for url in client_urls)
    return has_text_urls and all(type(time_s) is int for time_s in repairs)


def _context(peer_urls: Sequence[str], token: bytes, *others: object) -> bytes:
    packed: bytes = msgpack.packb((tuple(peer_urls), token, *others))
    return packed


def _fields(change: ConfChange) -> tuple[Sequence[str], bytes, list[Any]]:
    """Return the context's peer URLs, token and further fields. Newer releases may only append.

    Raises: ValueError if the context is malformed.
    """
    try:
        peer_urls, token, *others = msgpack.unpackb(change.context, use_list=False)
    except (TypeError, msgpack.UnpackException) as error:
        raise ValueError(f"malformed configuration change context: {error}") from error
    return peer_urls, token, others

"""Rebuilds the v2 store of etcd 3.3 to 3.5 from its newest snapshot and the log after it.

Start with `load_v2_store`, or with `new_v2_store` if there is no snapshot. Then apply every later
entry that changes the v2 store, including those that etcd's database already has. Membership
changes matter although an import replaces the membership: they advance the store's index, which
names in-order keys and which later requests compare with `prevIndex`.

A request whose condition fails changes nothing and is not an error. Every function raises
ValueError for invalid input, and the caller adds the file and the entry's index.
"""

import json
import posixpath
import re
import time
from contextlib import suppress
from typing import Final

from etcdpy.base.errors import EtcdError
from etcdpy.base.go.gotext import go_value
from etcdpy.cli.importing.etcd_v2_store import load_v2_store
from etcdpy.pb import v2_log
from etcdpy.pb.v2_log import ConfChangeType, V2Request
from etcdpy.tree import stored_membership
from etcdpy.tree.command import Command, CommandKind
from etcdpy.tree.stored_membership import Member
from etcdpy.tree.tree import Tree, apply

__all__ = [
    "apply_cluster_version_set",
    "apply_conf_change",
    "apply_member_attr_set",
    "apply_v2_request",
    "load_v2_store",
    "new_v2_store",
]

_ATTRIBUTES_PATH: Final = re.compile(rb"/0/members/([0-9a-f]{1,16})/attributes")
_RELEASE: Final = re.compile(rb"\d{1,6}\.\d{1,6}\.\d{1,6}")
#: etcd 3.4 and 3.5 reject a second learner when they apply the change.
_LEARNERS_MAX: Final = 1


def new_v2_store() -> Tree:
    """Return the v2 store of an etcd that has not applied any entry."""
    return Tree()


def apply_v2_request(
    tree: Tree, request: bytes, *, is_3_4: bool | None = None, now_ns: int | None = None
) -> None:
    """Apply an encoded `etcdserverpb.Request`.

    `is_3_4` is whether etcd 3.4 last ran on the directory, because 3.5 rejects every update of a
    directory. It defaults to what the tree's cluster version says. `now_ns` defaults to the clock,
    and only determines the `ttl` that the event shows to watchers.
    """
    decoded = v2_log.decode_v2_request(request)
    if decoded.method == b"QGET":
        return
    if decoded.method == b"SYNC":
        tree.expire(decoded.time_ns, len(tree.expiry))
        return
    command = _command_of(decoded, time.time_ns() if now_ns is None else now_ns)
    if command.kind == CommandKind.UPDATE and _rejects_update(tree, command.path, is_3_4):
        return
    if command.kind == CommandKind.SET and command.path == stored_membership.CLUSTER_VERSION:
        _set_version(tree, command.value)
        return
    stored_membership.check_command(command)
    attributes = _ATTRIBUTES_PATH.fullmatch(command.path)
    if attributes is None or _find_member(tree, int(attributes[1], 16)) is not None:
        with suppress(EtcdError):
            apply(tree, command)


def apply_cluster_version_set(tree: Tree, request: bytes) -> None:
    """Apply an encoded `ClusterVersionSetRequest`, which a member of etcd 3.6 proposes."""
    _set_version(tree, v2_log.decode_cluster_version(request))


def apply_member_attr_set(tree: Tree, request: bytes) -> None:
    """Apply an encoded `ClusterMemberAttrSetRequest`, which a member of etcd 3.6 proposes."""
    member_id, name, urls = v2_log.decode_member_attributes(request)
    if _find_member(tree, member_id) is not None:
        texts = [url.decode("utf-8", "replace") for url in urls]
        apply(tree, stored_membership.publish(member_id, name.decode("utf-8", "replace"), texts, 0))


def apply_conf_change(tree: Tree, change: bytes) -> None:
    """Apply an encoded `raftpb.ConfChange`, unless etcd would reject it."""
    kind, member_id, context = v2_log.decode_conf_change(change)
    if ConfChangeType(kind) is ConfChangeType.REMOVE_NODE:
        stored_membership.remove_member(tree, member_id, 0)
        return
    member, is_promotion = _read_context(member_id, context)
    if kind == ConfChangeType.UPDATE_NODE:
        _update_member(tree, member)
    elif is_promotion:
        stored_membership.promote_member(tree, member_id, 0)
    elif not member.is_learner or _count_learners(tree) < _LEARNERS_MAX:
        stored_membership.add_member(tree, member, 0)


def _command_of(request: V2Request, now_ns: int) -> Command:
    return Command(
        _kind_of(request),
        now_ns,
        posixpath.normpath(b"/" + request.path.lstrip(b"/")),
        request.value,
        is_dir=request.is_dir,
        is_recursive=request.is_recursive,
        is_unique=request.method == b"POST",
        is_refresh=request.is_refresh,
        expiration_ns=request.expiration_ns or None,
        prev_value=request.prev_value or None,
        prev_index=request.prev_index,
    )


def _kind_of(request: V2Request) -> CommandKind:
    compares = bool(request.prev_index or request.prev_value)
    if request.method == b"DELETE":
        return CommandKind.COMPARE_AND_DELETE if compares else CommandKind.DELETE
    if request.method not in (b"PUT", b"POST"):
        raise ValueError(f"unknown v2 method {go_value(request.method):.40}")
    if request.method == b"POST" or request.prev_exist is False:
        return CommandKind.CREATE
    if compares:
        return CommandKind.COMPARE_AND_SWAP
    return CommandKind.UPDATE if request.prev_exist else CommandKind.SET


def _rejects_update(tree: Tree, path: bytes, is_3_4: bool | None) -> bool:
    node = tree.find_node(path)
    if node is None or node.children is None:
        return False
    if is_3_4 is None:
        version = stored_membership.cluster_version(tree) or "3.0.0"
        is_3_4 = tuple(map(int, version.split("."))) < (3, 5)
    return not is_3_4


def _set_version(tree: Tree, version: bytes) -> None:
    release = _RELEASE.match(version)  # ignores the suffix of a pre-release
    if release is None:
        raise ValueError(f"invalid cluster version {go_value(version):.40}")
    apply(tree, stored_membership.set_cluster_version(release[0].decode(), 0))


def _read_context(member_id: int, context: bytes) -> tuple[Member, bool]:
    """Return the member that a change describes, and whether the change promotes it."""
    try:
        fields = json.loads(context)
        is_promotion = bool(fields.get("isPromote"))
        urls = tuple(fields.get("peerURLs") or ())
        # This raises an error unless every URL is a valid string.
        "".join(urls).encode()
        if fields["id"] != member_id or not member_id or not (urls or is_promotion):
            raise ValueError("it has another ID or no peer URLs")
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError) as error:
        raise ValueError(f"invalid change of member {member_id:x}: {error}") from error
    return Member(member_id, urls, is_learner=bool(fields.get("isLearner"))), is_promotion


def _update_member(tree: Tree, member: Member) -> None:
    """Replace the peer URLs and, as etcd does in the same write, the learner flag."""
    if stored_membership.update_member_urls(tree, member.id, member.peer_urls, 0) is None:
        node = tree.find_node(
            b"%b/%x/%b" % (stored_membership.MEMBERS, member.id, stored_membership.RAFT_ATTRIBUTES)
        )
        assert node is not None
        fields = {"peerURLs": member.peer_urls, "isLearner": member.is_learner}
        node.value = json.dumps(fields).encode()


def _find_member(tree: Tree, member_id: int) -> Member | None:
    for member in stored_membership.list_members(tree):
        if member.id == member_id:
            return member
    return None


def _count_learners(tree: Tree) -> int:
    return sum(member.is_learner for member in stored_membership.list_members(tree))

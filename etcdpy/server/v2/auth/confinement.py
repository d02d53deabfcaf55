"""Keeps an allowed request within its `KeyGrant`.

A pattern without `*` gives no access to the keys below it, and the permission to write does not
reveal a value. A key can become a directory between the permission check and the operation, so a
look at the tree is not enough: the plan is changed, and the operation itself fails on a directory.
"""

from dataclasses import replace
from typing import Final

from etcdpy.base.error_texts import (
    COMPARE_FAILED,
    INSUFFICIENT_CREDENTIALS,
    NOT_A_FILE,
    UNAUTHORIZED,
)
from etcdpy.base.errors import EtcdError
from etcdpy.server.access.v2.rules import KeyGrant
from etcdpy.server.v2.plans import Plan, ReadPlan, WritePlan
from etcdpy.tree.command import CommandKind
from etcdpy.tree.event import UPDATE, Event
from etcdpy.tree.paths import KEYS_ROOT
from etcdpy.tree.tree import Tree

_NOT_BELOW: Final = INSUFFICIENT_CREDENTIALS + (
    b": this request reaches the keys in a directory, so a role needs the pattern %b/*"
)
_VALUE_OMITTED: Final = b"the key does not match; only a user who may read it is shown its value"


def confine(plan: Plan, grant: KeyGrant, tree: Tree) -> Plan:
    """Return a plan that stays within the grant. Raises: EtcdError UNAUTHORIZED if none does."""
    if isinstance(plan, ReadPlan):
        return plan if grant.reaches_below else _confine_read(plan, tree)
    if isinstance(plan, WritePlan):
        return _confine_write(plan, grant)
    return plan  # only a recursive watch gets the events of the keys below


def _confine_read(plan: ReadPlan, tree: Tree) -> ReadPlan:
    if plan.after:  # the end of the wait would show when a key below changes
        node = tree.find_node(plan.path)
        if node is not None and node.children is not None:
            raise directory_error(plan.path)
    return plan._replace(may_list=False)


def _confine_write(plan: WritePlan, grant: KeyGrant) -> WritePlan:
    plan.may_read = grant.shows_value
    if grant.reaches_below:
        return plan
    command = plan.command
    # The TTL of a new directory would delete the keys that others put into it.
    if command.is_unique or (command.is_dir and command.expiration_ns is not None):
        raise directory_error(command.path)
    if command.kind == CommandKind.UPDATE and not command.value:
        # Such an update also sets the TTL of a directory. A comparison without conditions does the
        # same to a file, but fails on a directory.
        plan.command = command._replace(kind=CommandKind.COMPARE_AND_SWAP)
        plan.is_update_of_file = True
    return plan


def directory_error(path: bytes) -> EtcdError:
    """Return the error for a request that may not reach the keys below an internal path."""
    return EtcdError(UNAUTHORIZED, _NOT_BELOW % path.removeprefix(KEYS_ROOT))


def confine_event(plan: WritePlan, event: Event) -> Event:
    """Return the result of a confined write as its client may see it."""
    if plan.is_update_of_file:
        event = replace(event, action=UPDATE)
    if plan.may_read:
        return event
    if event.prev_node is not None:
        event = replace(event, prev_node=replace(event.prev_node, value=None))
    if event.is_refresh:  # the node has the stored value, which the client did not send
        event = replace(event, node=replace(event.node, value=None))
    return event


def confine_error(plan: WritePlan, error: EtcdError) -> EtcdError:
    """Return the error of a confined write as its client may see it."""
    if plan.is_update_of_file and error.code == NOT_A_FILE:
        return directory_error(plan.command.path)
    if not plan.may_read and error.code == COMPARE_FAILED and plan.command.prev_value:
        return EtcdError(COMPARE_FAILED, _VALUE_OMITTED, error.index)
    return error

"""The problem of a member that would not be let back in if it lost its data."""

from collections.abc import Iterator
from typing import Final

from etcdpy.base.manual import MANUAL
from etcdpy.base.problems import Name, Problem
from etcdpy.server.healing.healer import Healer
from etcdpy.server.healing.join_password import salts_of
from etcdpy.server.replica.replica import Replica
from etcdpy.server.settings.config import Config
from etcdpy.tree.stored_membership import list_members

_TOKEN_REMEDY: Final = "give all members the same --join-token-file"
_GUIDE: Final = f"see {MANUAL}/guides/members.md#the-join-token"


def find_repair_problems(config: Config, replica: Replica, healer: Healer) -> Iterator[Problem]:
    """Yield a problem if a repair needs root's password, and this member could not prove it.

    `PasswordFile` reports a file that holds another password.
    """
    is_guarded_without_token = replica.transport.proofs.trusts_addresses()
    if not (healer.is_enabled and healer.needs_password and is_guarded_without_token):
        return
    if len(list_members(replica.tree)) == 1:  # no secret would bring its data back
        return
    if not config.has_root_password:
        reason = "the cluster has authentication, and the member has no secret to prove"
        remedy = f"{_TOKEN_REMEDY}, or --root-password-file"
    elif not salts_of(replica.peer_guard.list_root_hashes()):
        reason = "root has no password, or one with a --bcrypt-cost above 16"
        remedy = _TOKEN_REMEDY
    else:
        return
    cause = f"{config.name} could not repair itself after losing its data: {reason}"
    yield Problem(Name.ACCESS, cause, f"{remedy}; {_GUIDE}")

"""The messages of members, maintenance, users and roles; `messages` says how they work."""

from collections.abc import Sequence

from etcdpy.ctl.messages import BOOL, BYTES, INT, TEXT, UINT, Answer, Header, Message

# Members


class Member(Message):
    """One of the cluster."""

    ID: int = 0
    name: str = ""
    peerURLs: Sequence[str] = ()
    clientURLs: Sequence[str] = ()
    isLearner: bool = False
    fields = (
        (1, "ID", UINT),
        (2, "name", TEXT),
        (3, "peerURLs", (TEXT,)),
        (4, "clientURLs", (TEXT,)),
        (5, "isLearner", BOOL),
    )


class MemberList(Message):
    """A wish for all members."""

    fields = ((1, "linearizable", BOOL),)


class MemberAdd(Message):
    """A member that is to come."""

    fields = (
        (1, "peerURLs", (TEXT,)),
        (2, "isLearner", BOOL),
    )


class MemberRequest(Message):
    """What is to be done with a member; `peerURLs` only where these change."""

    fields = (
        (1, "ID", UINT),
        (2, "peerURLs", (TEXT,)),
    )


class MembersAnswer(Answer):
    """All members."""

    members: Sequence[Member] = ()
    fields = (
        (1, "header", Header),
        (2, "members", (Member,)),
    )


class MemberAddAnswer(Answer):
    """The new member, and all."""

    member: Member = Member()
    members: Sequence[Member] = ()
    fields = (
        (1, "header", Header),
        (2, "member", Member),
        (3, "members", (Member,)),
    )


# Maintenance


class AlarmRequest(Message):
    """What is to be done with an alarm: 0 shows, 2 ends it."""

    fields = (
        (1, "action", INT),
        (2, "memberID", UINT),
        (3, "alarm", INT),
    )


class Alarm(Message):
    """One alarm; `alarm` is 1 for no space and 2 for damage."""

    memberID: int = 0
    alarm: int = 0
    fields = (
        (1, "memberID", UINT),
        (2, "alarm", INT),
    )


class AlarmsAnswer(Answer):
    """Those alarms that it was about."""

    alarms: Sequence[Alarm] = ()
    fields = (
        (1, "header", Header),
        (2, "alarms", (Alarm,)),
    )


class DowngradeRequest(Message):
    """A request to validate (0), enable (1) or cancel (2) a downgrade."""

    fields = (
        (1, "action", INT),
        (2, "version", TEXT),
    )


class DowngradeResponse(Answer):
    """The current version of the cluster."""

    version: str = ""
    fields = (
        (1, "header", Header),
        (2, "version", TEXT),
    )


class DowngradeInfo(Message):
    """Whether a downgrade is in progress, and to which version."""

    enabled: bool = False
    targetVersion: str = ""
    fields = (
        (1, "enabled", BOOL),
        (2, "targetVersion", TEXT),
    )


class StatusAnswer(Answer):
    """How a member is."""

    version: str = ""
    dbSize: int = 0
    leader: int = 0
    raftIndex: int = 0
    raftTerm: int = 0
    raftAppliedIndex: int = 0
    errors: Sequence[str] = ()
    dbSizeInUse: int = 0
    isLearner: bool = False
    storageVersion: str = ""  # this field and the next two are sent from etcd 3.6 on
    dbSizeQuota: int = 0
    downgradeInfo: DowngradeInfo = DowngradeInfo()
    fields = (
        (1, "header", Header),
        (2, "version", TEXT),
        (3, "dbSize", INT),
        (4, "leader", UINT),
        (5, "raftIndex", UINT),
        (6, "raftTerm", UINT),
        (7, "raftAppliedIndex", UINT),
        (8, "errors", (TEXT,)),
        (9, "dbSizeInUse", INT),
        (10, "isLearner", BOOL),
        (11, "storageVersion", TEXT),
        (12, "dbSizeQuota", INT),
        (13, "downgradeInfo", DowngradeInfo),
    )


class HashRequest(Message):
    """A wish for the hash of all keys up to a revision."""

    fields = ((1, "revision", INT),)


class HashAnswer(Answer):
    """The hash, and from where on."""

    hash: int = 0
    compact_revision: int = 0
    hash_revision: int = 0  # sent from etcd 3.6 on
    fields = (
        (1, "header", Header),
        (2, "hash", UINT),
        (3, "compact_revision", INT),
        (4, "hash_revision", INT),
    )


class SnapshotAnswer(Answer):
    """A part of the file."""

    remaining_bytes: int = 0
    blob: bytes = b""
    fields = (
        (1, "header", Header),
        (2, "remaining_bytes", UINT),
        (3, "blob", BYTES),
    )


class MoveLeader(Message):
    """Who is to lead."""

    fields = ((1, "targetID", UINT),)


# Users and roles


class AuthStatusAnswer(Answer):
    """Whether calls are judged."""

    enabled: bool = False
    authRevision: int = 0
    fields = (
        (1, "header", Header),
        (2, "enabled", BOOL),
        (3, "authRevision", UINT),
    )


class UserOptions(Message):
    """How a user is known."""

    fields = ((1, "no_password", BOOL),)


class UserAdd(Message):
    """A user that is to come."""

    fields = (
        (1, "name", TEXT),
        (2, "password", TEXT),
        (3, "options", UserOptions),
    )


class Name(Message):
    """A user or a role that it is about."""

    fields = ((1, "name", TEXT),)


class UserRole(Message):
    """A role that a user gets or loses."""

    fields = (
        (1, "name", TEXT),
        (2, "role", TEXT),
    )


class RolesAnswer(Answer):
    """Names of roles."""

    roles: Sequence[str] = ()
    fields = (
        (1, "header", Header),
        (2, "roles", (TEXT,)),
    )


class UsersAnswer(Answer):
    """Names of users."""

    users: Sequence[str] = ()
    fields = (
        (1, "header", Header),
        (2, "users", (TEXT,)),
    )


class Permission(Message):
    """What may be done with a range of keys: 0 is reading, 1 writing, 2 both."""

    permType: int = 0
    key: bytes = b""
    range_end: bytes = b""
    fields = (
        (1, "permType", INT),
        (2, "key", BYTES),
        (3, "range_end", BYTES),
    )


class RoleGrant(Message):
    """What a role may do from now on."""

    fields = (
        (1, "name", TEXT),
        (2, "perm", Permission),
    )


class RoleRequest(Message):
    """A role that it is about; keys only where it may no longer use them."""

    fields = (
        (1, "role", TEXT),
        (2, "key", BYTES),
        (3, "range_end", BYTES),
    )


class RoleAnswer(Answer):
    """What a role may do."""

    perm: Sequence[Permission] = ()
    fields = (
        (1, "header", Header),
        (2, "perm", (Permission,)),
    )

"""Alarms, which make the cluster reject writes while a member is full or corrupt.

An alarm is a pair of a kind and a member ID. While any alarm of a kind is active, every member
rejects the requests that this kind forbids. NOSPACE never blocks a request that frees space.
Source: spec/v3/cluster-maintenance.md, "Alarms".
"""

from typing import Final

from etcdpy.mvcc.lease.requests import LeaseGrant, LeaseRevoke
from etcdpy.pb import field_numbers, tags
from etcdpy.pb.base import Request
from etcdpy.pb.errors import CORRUPT_CLUSTER, NO_SPACE, V3Error
from etcdpy.pb.requests import CompactionRequest, DeleteRangeRequest, PutRequest
from etcdpy.pb.txn import TxnRequest
from etcdpy.pb.wire import Reader, number_field

# Alarm kinds. The numbers come from the API and are stored on disk.
NO_ALARM: Final = 0
NOSPACE: Final = 1
CORRUPT: Final = 2


ALARM_NAMES: Final = {NOSPACE: "NOSPACE", CORRUPT: "CORRUPT"}


def format_alarm(alarm: tuple[int, int]) -> str:
    """Format an alarm as etcd does, including the trailing space."""
    kind, member = alarm
    return f"memberID:{member} alarm:{ALARM_NAMES.get(kind, kind)} "


class AlarmRequest(Request):
    """A request to activate or deactivate an alarm."""

    __slots__ = ("is_on", "kind", "member")

    def __init__(self, member: int = 0, kind: int = NO_ALARM, *, is_on: bool = False) -> None:
        self.is_canonical = True
        self.member = member
        self.kind = kind
        self.is_on = is_on

    def encode(self) -> bytes:
        """Return the serialized request."""
        return b"".join(
            (
                number_field(tags.ALARM_COMMAND_IS_ON, self.is_on),
                number_field(tags.ALARM_COMMAND_MEMBER_ID, self.member),
                number_field(tags.ALARM_COMMAND_ALARM, self.kind),
            )
        )


def read_alarm(data: bytes) -> AlarmRequest:
    """Decode an AlarmRequest. Raises: MalformedError."""
    request, reader = AlarmRequest(), Reader(data, "AlarmRequest")
    while reader.next():
        field = reader.field
        if field == field_numbers.ALARM_COMMAND_IS_ON:
            request.is_on = reader.flag("IsOn")
        elif field == field_numbers.ALARM_COMMAND_MEMBER_ID:
            request.member = reader.number("MemberID") & 0xFFFF_FFFF_FFFF_FFFF
        elif field == field_numbers.ALARM_COMMAND_ALARM:
            request.kind = reader.number("Alarm")
        else:
            reader.skip()
    request.is_canonical = reader.is_canonical
    return request


class Alarms:
    """The set of active alarms, as (kind, member ID) pairs."""

    __slots__ = ("active",)

    def __init__(self) -> None:
        self.active: set[tuple[int, int]] = set()

    def change(self, request: AlarmRequest) -> bool:
        """Activate or deactivate an alarm; return whether the response should list it."""
        alarm = request.kind, request.member
        if request.is_on:
            if request.kind != NO_ALARM:
                self.active.add(alarm)
            return request.kind != NO_ALARM
        was_active = alarm in self.active
        self.active.discard(alarm)
        return was_active

    def find(self, kind: int = NO_ALARM) -> list[tuple[int, int]]:
        """Return the active alarms of one kind, sorted; `NO_ALARM` selects all kinds."""
        return sorted(alarm for alarm in self.active if kind in (NO_ALARM, alarm[0]))

    def check(self, request: Request) -> None:
        """Raise V3Error if an active alarm forbids the request."""
        if self.find(CORRUPT) and isinstance(request, _CHANGES):
            raise V3Error(CORRUPT_CLUSTER)
        if self.find(NOSPACE) and needs_space(request):
            raise V3Error(NO_SPACE)


_CHANGES: Final = (
    PutRequest,
    DeleteRangeRequest,
    TxnRequest,
    CompactionRequest,
    LeaseGrant,
    LeaseRevoke,
)


def needs_space(request: Request | None) -> bool:
    """Return whether a request can grow the store, in any branch of its transactions."""
    if isinstance(request, TxnRequest):
        return any(map(needs_space, (*request.success, *request.failure)))
    return isinstance(request, PutRequest | LeaseGrant)

"""Alarms: what a cluster refuses because something is wrong with one of its members.

An alarm is a kind and a member; as long as there is one of a kind, all members refuse what it
forbids.  What frees space is always done.
Source: the v3 API's page on maintenance, "Alarms".
"""

from typing import Final

from etcdpy.mvcc.lease.requests import LeaseGrant, LeaseRevoke
from etcdpy.pb import field_numbers, tags
from etcdpy.pb.base import Request
from etcdpy.pb.errors import CORRUPT_CLUSTER, NO_SPACE, V3Error
from etcdpy.pb.requests import CompactionRequest, DeleteRangeRequest, PutRequest
from etcdpy.pb.txn import TxnRequest
from etcdpy.pb.wire import Reader, number_field

# Kinds; the numbers are the API's and a disk format.
NO_ALARM: Final = 0
NOSPACE: Final = 1
CORRUPT: Final = 2


ALARM_NAMES: Final = {NOSPACE: "NOSPACE", CORRUPT: "CORRUPT"}


def format_alarm(alarm: tuple[int, int]) -> str:
    """Return an alarm in the API's words, which end in a space."""
    kind, member = alarm
    return f"memberID:{member} alarm:{ALARM_NAMES.get(kind, kind)} "


class AlarmRequest(Request):
    """Have an alarm be on, or off."""

    __slots__ = ("is_on", "kind", "member")

    def __init__(self, member: int = 0, kind: int = NO_ALARM, *, is_on: bool = False) -> None:
        self.is_canonical = True
        self.member = member
        self.kind = kind
        self.is_on = is_on

    def encode(self) -> bytes:
        """Return the message's bytes."""
        return b"".join(
            (
                number_field(tags.ALARM_COMMAND_IS_ON, self.is_on),
                number_field(tags.ALARM_COMMAND_MEMBER_ID, self.member),
                number_field(tags.ALARM_COMMAND_ALARM, self.kind),
            )
        )


def read_alarm(data: bytes) -> AlarmRequest:
    """Return an AlarmRequest.  Raises: MalformedError."""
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
    """Which alarms are on: pairs of a kind and a member."""

    __slots__ = ("active",)

    def __init__(self) -> None:
        self.active: set[tuple[int, int]] = set()

    def change(self, request: AlarmRequest) -> bool:
        """Turn an alarm on or off; tell whether there is one to be told of."""
        alarm = request.kind, request.member
        if request.is_on:
            if request.kind != NO_ALARM:
                self.active.add(alarm)
            return request.kind != NO_ALARM
        was_active = alarm in self.active
        self.active.discard(alarm)
        return was_active

    def find(self, kind: int = NO_ALARM) -> list[tuple[int, int]]:
        """Return the alarms of a kind, or all of them, in order."""
        return sorted(alarm for alarm in self.active if kind in (NO_ALARM, alarm[0]))

    def check(self, request: Request) -> None:
        """Refuse what the alarms forbid.  Raises: RefusedError."""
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
    """Tell whether a request can make the store larger, whichever way its transactions go."""
    if isinstance(request, TxnRequest):
        return any(map(needs_space, (*request.success, *request.failure)))
    return isinstance(request, PutRequest | LeaseGrant)

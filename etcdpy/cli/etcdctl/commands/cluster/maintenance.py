"""`alarm` and `defrag`.

Source: spec/v3/etcdctl3.md section 10.
"""

import sys

from etcdpy.cli.etcdctl.commands.cluster.endpoint import ALARM_NAMES, endpoints_of
from etcdpy.cli.etcdctl.errors import ArgumentsError, CallError, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.formats import Lines, header_fields
from etcdpy.pb.messages import Message
from etcdpy.pb.messages.kv import Response
from etcdpy.pb.messages.maintenance import AlarmMember, AlarmRequest, AlarmResponse

_GET = 0
_DEACTIVATE = 2


def list_alarms(invocation: Invocation) -> None:
    """List all alarms."""
    invocation.require_arguments(0, 0, "alarm list command accepts no arguments")
    response = invocation.client.call("Maintenance/Alarm", AlarmRequest(action=_GET), AlarmResponse)
    _show(invocation, response, response)


def disarm(invocation: Invocation) -> None:
    """Disarm all alarms and print them."""
    client = invocation.client
    ended = list[AlarmMember]()
    last: Message = Message()
    active = client.call("Maintenance/Alarm", AlarmRequest(action=_GET), AlarmResponse)
    for alarm in active.alarms:
        request = AlarmRequest(action=_DEACTIVATE, memberID=alarm.memberID, alarm=alarm.alarm)
        last = response = client.call("Maintenance/Alarm", request, AlarmResponse)
        ended += response.alarms
    _show(invocation, AlarmResponse(header=active.header, alarms=ended), last)


def defragment(invocation: Invocation) -> None:
    """Defragment the members at the endpoints."""
    if path := invocation.options.text("data-dir"):
        if invocation.options.is_on("cluster"):
            raise ArgumentsError("give only one of --data-dir and --cluster")
        from etcdpy.cli.etcdctl.commands.storage import data_dir

        data_dir.defragment(path)
        return
    has_failed = False
    for endpoint in endpoints_of(invocation):
        client = invocation.client_for([endpoint] if endpoint else ["-"])
        try:
            client.call("Maintenance/Defragment", b"", Response)
        except CallError as error:
            has_failed = True
            print(f"Failed to defragment etcd member[{endpoint}] ({error})", file=sys.stderr)
        else:
            print(f"Finished defragmenting etcd member[{endpoint}]", flush=True)
    if has_failed:
        raise CtlError("")


def _show(invocation: Invocation, response: AlarmResponse, json: Message) -> None:
    simple = [
        f"memberID:{alarm.memberID} alarm:{ALARM_NAMES[alarm.alarm]} ".encode()
        for alarm in response.alarms
    ]
    invocation.output.show(response, simple, _fields(response), json=json)


def _fields(response: AlarmResponse) -> Lines:
    yield from header_fields(response.header)
    for alarm in response.alarms:
        yield b'"MemberID" : %d' % alarm.memberID
        yield f'"AlarmType" : {ALARM_NAMES[alarm.alarm]}'.encode()
        yield b""

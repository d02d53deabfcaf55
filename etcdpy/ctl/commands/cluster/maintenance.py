"""`alarm` and `defrag`.

Source: spec/v3/etcdctl3.md section 10.
"""

import sys
from importlib import import_module

from etcdpy.ctl.admin_messages import Alarm, AlarmRequest, AlarmsAnswer
from etcdpy.ctl.commands.cluster.endpoint import ALARM_NAMES, endpoints_of
from etcdpy.ctl.errors import CallError, CtlError
from etcdpy.ctl.invocation import Invocation
from etcdpy.ctl.messages import Answer, Message
from etcdpy.ctl.output.formats import Lines, header_fields

_GET, _DEACTIVATE = 0, 2


def list_alarms(call: Invocation) -> None:
    """Show all alarms."""
    call.take(0, 0, "alarm list command accepts no arguments")
    answer = call.client.call("Maintenance/Alarm", AlarmRequest(action=_GET), AlarmsAnswer)
    _show(call, answer, answer)


def disarm(call: Invocation) -> None:
    """End all alarms; show which these were."""
    call.take(0, 0, "alarm disarm command accepts no arguments")
    client, ended = call.client, list[Alarm]()
    last: Message = Message()
    found = client.call("Maintenance/Alarm", AlarmRequest(action=_GET), AlarmsAnswer)
    for alarm in found.alarms:
        request = AlarmRequest(action=_DEACTIVATE, memberID=alarm.memberID, alarm=alarm.alarm)
        last = answer = client.call("Maintenance/Alarm", request, AlarmsAnswer)
        ended += answer.alarms
    _show(call, AlarmsAnswer(header=found.header, alarms=ended), last)


def defragment(call: Invocation) -> None:
    """Defragment the members at the endpoints."""
    if data_dir := call.options.text("data-dir"):
        import_module("etcdpy.ctl.commands.storage.data_dir").defragment(data_dir)
        return
    has_failed = False
    for endpoint in endpoints_of(call):
        client = call.client_for([endpoint] if endpoint else ["-"])
        try:
            client.call("Maintenance/Defragment", b"", Answer)
        except CallError as error:
            has_failed = True
            print(f"Failed to defragment etcd member[{endpoint}] ({error})", file=sys.stderr)
        else:
            print(f"Finished defragmenting etcd member[{endpoint}]", flush=True)
    if has_failed:
        raise CtlError("")


def _show(call: Invocation, answer: AlarmsAnswer, json: Message) -> None:
    simple = [
        f"memberID:{one.memberID} alarm:{ALARM_NAMES[one.alarm]} ".encode() for one in answer.alarms
    ]
    call.output.show(answer, simple, _fields(answer), json=json)


def _fields(answer: AlarmsAnswer) -> Lines:
    yield from header_fields(answer.header)
    for one in answer.alarms:
        yield b'"MemberID" : %d' % one.memberID
        yield f'"AlarmType" : {ALARM_NAMES[one.alarm]}'.encode()
        yield b""

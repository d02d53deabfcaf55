"""`endpoint`: what each server says for itself.

Source: spec/v3/etcdctl3.md section 10.
"""

import sys
import time
from queue import SimpleQueue
from threading import Thread
from typing import Final, NamedTuple

from etcdpy.base.durations import format_duration
from etcdpy.base.gotext import go_quote
from etcdpy.ctl.admin_messages import (
    AlarmRequest,
    AlarmsAnswer,
    HashAnswer,
    HashRequest,
    MemberList,
    MembersAnswer,
    StatusAnswer,
)
from etcdpy.ctl.errors import CallError, CtlError
from etcdpy.ctl.invocation import Invocation
from etcdpy.ctl.messages import RangeAnswer
from etcdpy.ctl.output.formats import Lines, header_fields, size_text, table, to_json
from etcdpy.pb.errors import PERMISSION_DENIED
from etcdpy.pb.requests import RangeRequest

ALARM_NAMES: Final = ("NONE", "NOSPACE", "CORRUPT")
_STATUS_COLUMNS: Final = (
    "ENDPOINT",
    "ID",
    "VERSION",
    "DB SIZE",
    "IS LEADER",
    "IS LEARNER",
    "RAFT TERM",
    "RAFT INDEX",
    "RAFT APPLIED INDEX",
    "ERRORS",
)


class _Health(NamedTuple):
    """How one endpoint is; without an error it is well."""

    endpoint: str
    took: str
    error: str


def endpoints_of(call: Invocation) -> list[str]:
    """Return the endpoints given or, with `--cluster`, those of all members.  Raises: CtlError."""
    endpoints = call.endpoints
    if not call.options.is_on("cluster"):
        return endpoints
    try:
        answer = call.client.call(
            "Cluster/MemberList", MemberList(linearizable=True), MembersAnswer
        )
    except CallError as error:
        text = f"failed to fetch endpoints from etcd cluster member list: {error}"
        raise CtlError(text) from None
    return [url for member in answer.members for url in member.clientURLs]


def health(call: Invocation) -> None:
    """Tell whether each endpoint answers, in the order in which they do."""
    output, endpoints = call.output, endpoints_of(call)
    if output.form == "protobuf":
        raise output.refusal()
    _ = call.security  # who has to type a password is asked before the threads begin
    answers: SimpleQueue[_Health] = SimpleQueue()
    for endpoint in endpoints:
        Thread(target=lambda one=endpoint: answers.put(_ask(call, one)), daemon=True).start()
    found = [answers.get() for _ in endpoints]
    rows = [(one.endpoint, str(not one.error).lower(), one.took, one.error) for one in found]
    if output.form == "simple":
        for one in found:
            if one.error:
                text = f"{one.endpoint} is unhealthy: failed to commit proposal: {one.error}"
                print(text, file=sys.stderr)
            else:
                text = (
                    f"{one.endpoint} is healthy: successfully committed proposal: took = {one.took}"
                )
                print(text, flush=True)
    else:
        output.show(
            None, (), _health_fields(found), table(("ENDPOINT", "HEALTH", "TOOK", "ERROR"), rows),
            json=[_health_object(one) for one in found],
        )  # fmt: skip
    if any(one.error for one in found):
        raise CtlError("unhealthy cluster")


def _ask(call: Invocation, endpoint: str) -> _Health:
    """Read a key through one endpoint, and ask for alarms."""
    begin_ns, error = time.monotonic_ns(), ""
    try:
        client = call.client_for([endpoint] if endpoint else ["-"])
        try:
            client.call("KV/Range", RangeRequest(b"health").encode(), RangeAnswer)
        except CallError as failure:
            if str(failure) != PERMISSION_DENIED.text:  # who is refused was answered, too
                raise
        took = format_duration(time.monotonic_ns() - begin_ns)
        if not error:
            alarms = client.call("Maintenance/Alarm", AlarmRequest(), AlarmsAnswer).alarms
            if alarms:
                names = "".join(f"{ALARM_NAMES[alarm.alarm]} " for alarm in alarms)
                error = f"Active Alarm(s): {names}"
    except CtlError as failure:
        error = str(failure)
        took = format_duration(time.monotonic_ns() - begin_ns)
    return _Health(endpoint, took, error)


def _health_object(one: _Health) -> dict[str, object]:
    shown = {"endpoint": one.endpoint, "health": not one.error, "took": one.took}
    return {**shown, "error": one.error} if one.error else shown


def _health_fields(found: list[_Health]) -> Lines:
    for one in found:
        yield f'"Endpoint" : {go_quote(one.endpoint)}'.encode()
        yield b'"Health" : ' + to_json(not one.error)
        yield f'"Took" : {one.took}'.encode()
        yield f'"Error" : {one.error}'.encode()
        yield b""


def status(call: Invocation) -> None:
    """Show what each endpoint's member is doing."""
    found, failure = list[tuple[str, StatusAnswer]](), ""
    output = call.output
    for endpoint in endpoints_of(call):
        try:
            client = call.client_for([endpoint] if endpoint else ["-"])
            found.append((endpoint, client.call("Maintenance/Status", b"", StatusAnswer)))
        except CallError as error:
            failure = f"Failed to get the status of endpoint {endpoint} ({error})"
            print(failure, file=sys.stderr)
    if output.form == "protobuf":
        raise output.refusal()
    rows = [_status_row(endpoint, answer) for endpoint, answer in found]
    output.show(
        None,
        (", ".join(row).encode() for row in rows),
        _status_fields(found),
        table(_STATUS_COLUMNS, rows),
        json=[{"Endpoint": endpoint, "Status": answer} for endpoint, answer in found],
    )
    if failure:
        raise CtlError("")


def _status_row(endpoint: str, answer: StatusAnswer) -> tuple[str, ...]:
    return (
        endpoint,
        f"{answer.header.member_id:x}",
        answer.version,
        size_text(answer.dbSize),
        str(answer.leader == answer.header.member_id).lower(),
        str(answer.isLearner).lower(),
        str(answer.raftTerm),
        str(answer.raftIndex),
        str(answer.raftAppliedIndex),
        ", ".join(answer.errors),
    )


def _status_fields(found: list[tuple[str, StatusAnswer]]) -> Lines:
    for endpoint, answer in found:
        yield from header_fields(answer.header)
        yield f'"Version" : {go_quote(answer.version)}'.encode()
        yield b'"DBSize" : %d' % answer.dbSize
        yield b'"Leader" : %d' % answer.leader
        yield b'"IsLearner" : ' + to_json(answer.isLearner)
        yield b'"RaftIndex" : %d' % answer.raftIndex
        yield b'"RaftTerm" : %d' % answer.raftTerm
        yield b'"RaftAppliedIndex" : %d' % answer.raftAppliedIndex
        yield f'"Errors" : [{" ".join(map(go_quote, answer.errors))}]'.encode()
        yield f'"Endpoint" : {go_quote(endpoint)}'.encode()
        if answer.storageVersion:  # etcd 3.6 or later; last, so that the lines above stay in place
            downgrade = answer.downgradeInfo
            yield f'"StorageVersion" : {go_quote(answer.storageVersion)}'.encode()
            yield b'"DBSizeInUse" : %d' % answer.dbSizeInUse
            yield b'"DBSizeQuota" : %d' % answer.dbSizeQuota
            yield f'"DowngradeTargetVersion" : {go_quote(downgrade.targetVersion)}'.encode()
            yield b'"DowngradeEnabled" : ' + to_json(downgrade.enabled)
        yield b""


def hashkv(call: Invocation) -> None:
    """Show the hash of each endpoint's keys."""
    found, failure = list[tuple[str, HashAnswer]](), ""
    output, request = call.output, HashRequest(revision=call.options.number("rev"))
    for endpoint in endpoints_of(call):
        try:
            client = call.client_for([endpoint] if endpoint else ["-"])
            found.append((endpoint, client.call("Maintenance/HashKV", request, HashAnswer)))
        except CallError as error:
            failure = str(error)
            text = f"Failed to get the hash of endpoint {endpoint} ({error})"
            print(text, file=sys.stderr)
    if output.form == "protobuf":
        raise output.refusal()
    rows = [(endpoint, str(answer.hash)) for endpoint, answer in found]
    output.show(
        None,
        (", ".join(row).encode() for row in rows),
        _hash_fields(found),
        table(("ENDPOINT", "HASH"), rows),
        json=[{"Endpoint": endpoint, "HashKV": answer} for endpoint, answer in found],
    )
    if failure:
        raise CtlError(failure)


def _hash_fields(found: list[tuple[str, HashAnswer]]) -> Lines:
    for endpoint, answer in found:
        yield from header_fields(answer.header)
        yield f'"Endpoint" : {go_quote(endpoint)}'.encode()
        yield b'"Hash" : %d' % answer.hash
        if answer.hash_revision:
            yield b'"HashRevision" : %d' % answer.hash_revision
        yield b""

"""`endpoint health`, `status` and `hashkv`, which query each endpoint separately.

Source: spec/v3/etcdctl3.md section 10.
"""

import sys
import time
from queue import SimpleQueue
from threading import Thread
from typing import Final, NamedTuple

from etcdpy.base.go.durations import format_duration
from etcdpy.base.go.gotext import go_quote
from etcdpy.base.go.sizes import size_text
from etcdpy.cli.etcdctl.errors import CallError, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.formats import Lines, header_fields, table, to_json
from etcdpy.client.core.loopback import is_local, is_responder_local
from etcdpy.pb.errors import PERMISSION_DENIED
from etcdpy.pb.messages.cluster import Member, MemberListRequest, MemberListResponse
from etcdpy.pb.messages.kv import RangeResponse
from etcdpy.pb.messages.maintenance import (
    AlarmRequest,
    AlarmResponse,
    HashKVRequest,
    HashKVResponse,
    StatusResponse,
)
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
    """The result of one endpoint's health check. `error` is empty if it is healthy."""

    endpoint: str
    took: str
    error: str


def endpoints_of(invocation: Invocation) -> list[str]:
    """Return the given endpoints, or every member's endpoints with `--cluster`.

    Raises: CtlError.
    """
    endpoints = invocation.endpoints
    if not invocation.options.is_on("cluster"):
        return endpoints
    try:
        response = invocation.client.call(
            "Cluster/MemberList", MemberListRequest(linearizable=True), MemberListResponse
        )
    except CallError as error:
        text = f"failed to fetch endpoints from etcd cluster member list: {error}"
        raise CtlError(text) from None
    if is_responder_local(response, endpoints):
        return [url for member in response.members for url in member.clientURLs]
    return [url for member in response.members for url in _urls_of(member, response, invocation)]


def _urls_of(member: Member, listed: MemberListResponse, invocation: Invocation) -> list[str]:
    """Return a member's URLs for a client that may be on another machine. Raises: CtlError."""
    remote_urls = [url for url in member.clientURLs if not is_local(url)]
    if remote_urls or not member.clientURLs:
        return remote_urls
    if len(listed.members) == 1:  # with the default settings, every such cluster has the same ID
        return invocation.endpoints
    for url in member.clientURLs:  # they are right for a client that came through a local proxy
        try:
            found = invocation.client_for([url]).call("Maintenance/Status", b"", StatusResponse)
        except CallError:
            continue  # the command reports the failure
        if found.header.cluster_id != listed.header.cluster_id:
            raise CtlError(
                f"member {member.ID:x} advertises {url}, which on this machine belongs to another"
                " cluster; name the members in --endpoints, and leave out --cluster"
            )
    return list(member.clientURLs)


def health(invocation: Invocation) -> None:
    """Check all endpoints concurrently and print the results in order of completion."""
    output = invocation.output
    endpoints = endpoints_of(invocation)
    if output.format_name == "protobuf":
        raise output.unsupported_format_error()
    _ = invocation.security  # prompts for the password before the threads start
    responses: SimpleQueue[_Health] = SimpleQueue()

    def check_endpoint(endpoint: str) -> None:
        responses.put(_check_health(invocation, endpoint))

    for endpoint in endpoints:
        Thread(target=check_endpoint, args=(endpoint,), daemon=True).start()
    checks = [responses.get() for _ in endpoints]
    rows = [
        (check.endpoint, str(not check.error).lower(), check.took, check.error) for check in checks
    ]
    if output.format_name == "simple":
        for check in checks:
            if check.error:
                text = f"{check.endpoint} is unhealthy: failed to commit proposal: {check.error}"
                print(text, file=sys.stderr)
            else:
                text = f"{check.endpoint} is healthy: successfully committed proposal"
                text += f": took = {check.took}"
                print(text, flush=True)
    else:
        output.show(
            None, (), _health_fields(checks), table(("ENDPOINT", "HEALTH", "TOOK", "ERROR"), rows),
            json=[_health_object(check) for check in checks],
        )  # fmt: skip
    if any(check.error for check in checks):
        raise CtlError("unhealthy cluster")


def _check_health(invocation: Invocation, endpoint: str) -> _Health:
    """Read a key through one endpoint, then check for active alarms."""
    begin_ns = time.monotonic_ns()
    error = ""
    try:
        client = invocation.client_for([endpoint] if endpoint else ["-"])
        try:
            client.call("KV/Range", RangeRequest(b"health").encode(), RangeResponse)
        except CallError as failure:
            # a permission error also proves that the member works
            if str(failure) != PERMISSION_DENIED.text:
                raise
        took = format_duration(time.monotonic_ns() - begin_ns)
        if not error:
            alarms = client.call("Maintenance/Alarm", AlarmRequest(), AlarmResponse).alarms
            if alarms:
                names = "".join(f"{ALARM_NAMES[alarm.alarm]} " for alarm in alarms)
                error = f"Active Alarm(s): {names}"
        client.explain_condition()  # a member can pass the check although it needs attention
    except CtlError as failure:
        error = str(failure)
        took = format_duration(time.monotonic_ns() - begin_ns)
    return _Health(endpoint, took, error)


def _health_object(result: _Health) -> dict[str, object]:
    shown = {"endpoint": result.endpoint, "health": not result.error, "took": result.took}
    return {**shown, "error": result.error} if result.error else shown


def _health_fields(checks: list[_Health]) -> Lines:
    for check in checks:
        yield f'"Endpoint" : {go_quote(check.endpoint)}'.encode()
        yield b'"Health" : ' + to_json(not check.error)
        yield f'"Took" : {check.took}'.encode()
        yield f'"Error" : {check.error}'.encode()
        yield b""


def status(invocation: Invocation) -> None:
    """Print the status of each endpoint."""
    statuses = list[tuple[str, StatusResponse]]()
    failure = ""
    output = invocation.output
    for endpoint in endpoints_of(invocation):
        try:
            client = invocation.client_for([endpoint] if endpoint else ["-"])
            # etcdpy reports its status to any client.
            if (message := client.call_if_login_stalls("Maintenance/Status", b"")) is not None:
                statuses.append((endpoint, StatusResponse.read(message)))
            else:
                statuses.append((endpoint, client.call("Maintenance/Status", b"", StatusResponse)))
        except CallError as error:
            failure = f"Failed to get the status of endpoint {endpoint} ({error})"
            print(failure, file=sys.stderr)
    if output.format_name == "protobuf":
        raise output.unsupported_format_error()
    rows = [_status_row(endpoint, response) for endpoint, response in statuses]
    output.show(
        None,
        (", ".join(row).encode() for row in rows),
        _status_fields(statuses),
        table(_STATUS_COLUMNS, rows),
        json=[{"Endpoint": endpoint, "Status": response} for endpoint, response in statuses],
    )
    if failure:
        raise CtlError("")


def _status_row(endpoint: str, response: StatusResponse) -> tuple[str, ...]:
    return (
        endpoint,
        f"{response.header.member_id:x}",
        response.version,
        size_text(response.dbSize),
        str(response.leader == response.header.member_id).lower(),
        str(response.isLearner).lower(),
        str(response.raftTerm),
        str(response.raftIndex),
        str(response.raftAppliedIndex),
        ", ".join(response.errors),
    )


def _status_fields(statuses: list[tuple[str, StatusResponse]]) -> Lines:
    for endpoint, response in statuses:
        yield from header_fields(response.header)
        yield f'"Version" : {go_quote(response.version)}'.encode()
        yield b'"DBSize" : %d' % response.dbSize
        yield b'"Leader" : %d' % response.leader
        yield b'"IsLearner" : ' + to_json(response.isLearner)
        yield b'"RaftIndex" : %d' % response.raftIndex
        yield b'"RaftTerm" : %d' % response.raftTerm
        yield b'"RaftAppliedIndex" : %d' % response.raftAppliedIndex
        yield f'"Errors" : [{" ".join(map(go_quote, response.errors))}]'.encode()
        yield f'"Endpoint" : {go_quote(endpoint)}'.encode()
        # etcd 3.6 added these fields. Printing them last keeps the other lines in place.
        if response.storageVersion:
            downgrade = response.downgradeInfo
            yield f'"StorageVersion" : {go_quote(response.storageVersion)}'.encode()
            yield b'"DBSizeInUse" : %d' % response.dbSizeInUse
            yield b'"DBSizeQuota" : %d' % response.dbSizeQuota
            yield f'"DowngradeTargetVersion" : {go_quote(downgrade.targetVersion)}'.encode()
            yield b'"DowngradeEnabled" : ' + to_json(downgrade.enabled)
        yield b""


def hashkv(invocation: Invocation) -> None:
    """Print the hash of each endpoint's key-value history."""
    hashes = list[tuple[str, HashKVResponse]]()
    failure = ""
    output = invocation.output
    request = HashKVRequest(revision=invocation.options.number("rev"))
    for endpoint in endpoints_of(invocation):
        try:
            client = invocation.client_for([endpoint] if endpoint else ["-"])
            hashes.append((endpoint, client.call("Maintenance/HashKV", request, HashKVResponse)))
        except CallError as error:
            failure = str(error)
            text = f"Failed to get the hash of endpoint {endpoint} ({error})"
            print(text, file=sys.stderr)
    if output.format_name == "protobuf":
        raise output.unsupported_format_error()
    rows = [(endpoint, str(response.hash)) for endpoint, response in hashes]
    output.show(
        None,
        (", ".join(row).encode() for row in rows),
        _hash_fields(hashes),
        table(("ENDPOINT", "HASH"), rows),
        json=[{"Endpoint": endpoint, "HashKV": response} for endpoint, response in hashes],
    )
    if failure:
        raise CtlError(failure)


def _hash_fields(hashes: list[tuple[str, HashKVResponse]]) -> Lines:
    for endpoint, response in hashes:
        yield from header_fields(response.header)
        yield f'"Endpoint" : {go_quote(endpoint)}'.encode()
        yield b'"Hash" : %d' % response.hash
        if response.hash_revision:
            yield b'"HashRevision" : %d' % response.hash_revision
        yield b""

"""`member`, `cluster-health` and `backup`.

Source: spec/v2/etcdctl2.md sections 4 to 6.
"""

import json
import os
import signal
import sys
import time
from collections.abc import Mapping
from typing import Any

from etcdpy.base.go.gojson.writer import dumps
from etcdpy.base.go.gotext import go_quote
from etcdpy.base.go.os_errors import describe_error
from etcdpy.base.go.urls import UrlError, parse_urls
from etcdpy.cli.common.http1 import HttpError, escape
from etcdpy.cli.etcdctl.errors import INTERRUPTED, CtlError
from etcdpy.cli.etcdctl.v2.client import Client, RequestError, V2Request, read_json
from etcdpy.cli.etcdctl.v2.flags import reject_surplus
from etcdpy.cli.etcdctl.v2.invocation import Invocation
from etcdpy.client.core.loopback import is_local, is_reached_locally

_JSON = "application/json"
_HEALTH_INTERVAL_S = 10
_MEMBERS = V2Request("GET", "/v2/members")
_CLUSTER_ID = "x-etcd-cluster-id"

Member = Mapping[str, Any]


def request_api(
    client: Client, method: str, path: str, value: object = None, *, accepted_status: int = 0
) -> Any:
    """Send a members or auth API request and return the decoded body, if there is one.

    `accepted_status` is an additional status that counts as success.
    Raises: CtlError with the server's message.
    """
    body = None if value is None else dumps(value).decode("utf-8", "surrogateescape")
    try:
        response = client.send(V2Request(method, f"/v2/{path}", body, _JSON))
        if response.status // 100 == 2 or response.status == accepted_status:
            has_result = response.body and response.status != accepted_status
            return read_json(response.body) if has_result else None
    except RequestError as error:
        raise CtlError(str(error)) from None
    try:
        message = json.loads(response.body)["message"]
    except ValueError, LookupError, TypeError:
        message = f"unexpected status code {response.status}"
    raise CtlError(message)


def _members_of(client: Client) -> list[Member]:
    """Fetch the member list. Raises: CtlError."""
    members: list[Member] = request_api(client, "GET", "members")["members"]
    return members


def list_members(invocation: Invocation) -> None:
    """List all members."""
    if invocation.arguments:
        raise CtlError("No arguments accepted")
    members = _members_of(invocation.client)
    try:
        leader = request_api(invocation.client, "GET", "members/leader")["id"]
    except CtlError as error:
        raise CtlError(f"Failed to get leader:  {error}") from None
    for member in members:
        peer_urls = ",".join(member["peerURLs"])
        client_urls = ",".join(member["clientURLs"])
        if member["name"]:
            print(
                f"{member['id']}: name={member['name']} peerURLs={peer_urls}"
                f" clientURLs={client_urls} isLeader={str(member['id'] == leader).lower()}"
            )
        else:
            print(f"{member['id']}[unstarted]: peerURLs={peer_urls}")


def add(invocation: Invocation) -> None:
    """Add a member and print the environment variables to start it with."""
    name, url = invocation.arguments
    client = invocation.client
    new_id = request_api(client, "POST", "members", {"peerURLs": _urls(url)})["id"]
    print(f"Added member named {name} with ID {new_id} to cluster")
    cluster: list[str] = []
    for member in _members_of(client):
        for peer_url in member["peerURLs"]:
            member_name = name if member["id"] == new_id else member["name"]
            cluster.append(f"{member_name}={peer_url}")
    print(f"\nETCD_NAME={go_quote(name)}\nETCD_INITIAL_CLUSTER={go_quote(','.join(cluster))}")
    print('ETCD_INITIAL_CLUSTER_STATE="existing"')


def remove(invocation: Invocation) -> None:
    """Remove a member."""
    (id_,) = invocation.arguments
    client = invocation.client
    members = _members_of(client)
    for member in members:
        if member["name"] == id_:
            text = f"Found a member named {id_}; if this is correct, please use its ID, eg:"
            print(f"{text}\n\tetcdctl member remove {member['id']}\n", file=sys.stderr)
    if id_ not in [member["id"] for member in members]:
        raise CtlError(f"Couldn't find a member in the cluster with an ID of {id_}.")
    try:
        request_api(client, "DELETE", f"members/{escape(id_)}", accepted_status=410)
    except CtlError as error:
        raise CtlError(f"Received an error trying to remove member {id_}: {error}") from None
    print(f"Removed member {id_} from cluster")


def update(invocation: Invocation) -> None:
    """Update a member's peer URLs."""
    id_, urls = invocation.arguments
    request_api(invocation.client, "PUT", f"members/{escape(id_)}", {"peerURLs": _urls(urls)})
    print(f"Updated member with ID {id_} in cluster")


def _urls(text: str) -> tuple[str, ...]:
    """Parse comma-separated URLs. Raises: CtlError."""
    try:
        return parse_urls(text.split(","))
    except UrlError as error:
        raise CtlError(str(error)) from None


def health(invocation: Invocation) -> int:
    """Check the health of each member and return the exit code."""
    reject_surplus(invocation.arguments, 0)
    if invocation.options.is_on("forever"):
        signal.signal(signal.SIGINT, lambda *_: os._exit(0))
    client = invocation.unsynced_client
    try:
        response = client.send(_MEMBERS)
        members = read_json(response.body)["members"]
    except RequestError:
        print("cluster may be unhealthy: failed to list members")
        raise
    if len(members) == 1:  # with the default settings, every such cluster has the same ID
        urls = members[0]["clientURLs"]
        if any(map(is_local, urls)) and not is_reached_locally(urls, client.endpoints):
            members[0]["clientURLs"] = list(client.endpoints)
    cluster_id = response.headers.get(_CLUSTER_ID)
    while True:
        healthy = [_is_healthy(client, member, cluster_id) for member in members]
        if all(healthy):
            state = "healthy"
        elif any(healthy):
            state = "degraded"
        else:
            state = "unavailable"
        print(f"cluster is {state}", flush=True)
        if not invocation.options.is_on("forever"):
            return 0 if all(healthy) else INTERRUPTED
        print(f"\nnext check after {_HEALTH_INTERVAL_S} second...\n", flush=True)
        time.sleep(_HEALTH_INTERVAL_S)


def _is_healthy(client: Client, member: Member, cluster_id: str | None) -> bool:
    """Try a member's client URLs until one reports its health; print and return the result."""
    name = f"member {member['id']}"
    urls = member["clientURLs"]
    if not urls:
        print(f"{name} is unreachable: no available published client urls")
        return False
    for url in urls:
        try:
            if is_local(url) and not is_reached_locally([url], client.endpoints):
                found_id = client.send_to(url, _MEMBERS).headers.get(_CLUSTER_ID)
                if found_id and cluster_id and found_id != cluster_id:
                    print(f"failed to check the health of {name} on {url}: it is another cluster's")
                    continue
            body = client.send_to(url, V2Request("GET", "/health")).body
            reported_health = json.loads(body)["health"]
        except (HttpError, ValueError, LookupError, TypeError) as error:
            reason = (
                f'Get "{url}/health": {error}'
                if isinstance(error, HttpError)
                else describe_error(error)
            )
            print(f"failed to check the health of {name} on {url}: {reason}")
            continue
        word = "healthy" if reported_health in ("true", True) else "unhealthy"
        print(f"{name} is {word}: got {word} result from {url}")
        return word == "healthy"
    print(f"{name} is unreachable: [{' '.join(urls)}] are all unreachable")
    return False


def backup(invocation: Invocation) -> None:
    """Copy the data directory of a member, which may be running."""
    from etcdpy.cli.etcdctl.commands.storage import data_dir

    data_dir.backup(invocation.options, may_run=True)

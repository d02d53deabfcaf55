"""What a member that has no data yet asks the others: who they are, and whether it is one of them.

Here a start believes somebody else: every answer is bounded and checked, and nothing has been
written to the disk before all of it was right.  It asks with a client of its own, since there is no
transport before a member knows its id.
Source: spec/v2/cluster.md section 2, spec/v2/members.md section 6.
"""

import asyncio
import json
import logging
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from etcdpy import CLUSTER_VERSION
from etcdpy.base.errors import ConfigError
from etcdpy.base.libraries import aiohttp
from etcdpy.base.releases import MIN_CLUSTER_VERSION, parse_release
from etcdpy.base.strconv import UINT64_MAX
from etcdpy.base.urls import parse_urls
from etcdpy.clustering.conf_changes import show_member
from etcdpy.peers.client import PeerClient, read_body
from etcdpy.peers.protocol import CLUSTER_ID, PEER_URLS_COUNT_MAX, PROTOCOL, V2_QUOTA, find_id
from etcdpy.startup.url_comparison import find_difference, resolve_deadline
from etcdpy.tls.contexts import ClientTls
from etcdpy.tree.members import Member

log = logging.getLogger("etcdpy.etcdserver")

#: How long one URL may take to answer a member that joins, and one that founds; etcd's numbers.
JOIN_TIMEOUT_S = 10.0
FOUND_TIMEOUT_S = 1.0
#: Clusters have up to nine members by practice; these only bound what is believed of a stranger.
MEMBERS_COUNT_MAX = 256
RESPONSE_BYTES_MAX = 1 << 20


@dataclass(frozen=True, slots=True)
class RunningCluster:
    """A cluster as one of its members describes it."""

    id: int
    members: tuple[Member, ...]  # ascending by id
    is_etcdpy: bool = True  # False: who described it is no etcdpy, so a real etcd
    url: str = field(default="", compare=False)  # where it was described
    has_v2_quota: bool = field(default=False, compare=False)  # as in `bootstrap.Identity`

    def __str__(self) -> str:
        """Return the cluster as etcd's refusals show it."""
        members = " ".join(f"&{show_member(member)}" for member in self.members)
        return f"{{ClusterID:{self.id:x} Members:[{members}] RemovedMemberIDs:[]}}"


class _UnusableError(Exception):
    """What a URL answers is no description of a cluster; the text is etcd's, for the log."""


async def find_running_cluster(urls: Sequence[str], tls: ClientTls | None = None) -> RunningCluster:
    """Return the cluster to join, as the first of these peer URLs that can tell describes it.

    Raises: ConfigError if none can, or if it is a cluster of the real etcd.
    """
    prefix = "cannot fetch cluster info from peer urls: "
    try:
        found = await describe_cluster(urls, tls)
    except ConfigError as refusal:
        raise ConfigError(f"{prefix}{refusal}") from None
    if not found.is_etcdpy:
        raise ConfigError(
            f"{prefix}{found.url} is a member of a cluster of the real etcd, which etcdpy cannot"
            " join"
        )
    return found


async def describe_cluster(urls: Sequence[str], tls: ClientTls | None = None) -> RunningCluster:
    """Return the cluster that the first of these peer URLs describes that can, of either kind.

    Raises: ConfigError if none can.
    """
    reason = "could not retrieve cluster information from the given URLs"
    async with PeerClient(tls) as client:
        for url in urls:
            try:
                found = await _ask_cluster(client, url, JOIN_TIMEOUT_S)
            except _UnusableError as error:
                log.warning("%s", error)
                continue
            if found.members:
                return found
            reason = "failed to get raft cluster member(s) from the given URLs"
    raise ConfigError(reason)


async def is_bootstrapped(
    member_id: int, urls: Sequence[str], tls: ClientTls | None = None
) -> bool:
    """Tell whether a cluster that runs at one of these peer URLs knows this member as started."""
    async with PeerClient(tls) as client:
        answers = await asyncio.gather(
            *(_ask_cluster(client, url, FOUND_TIMEOUT_S) for url in urls),
            return_exceptions=True,
        )
    for answer in answers:
        if isinstance(answer, RunningCluster):
            if any(member.id == member_id and member.client_urls for member in answer.members):
                return True
        elif not isinstance(answer, _UnusableError):
            raise answer
    return False


async def find_local_id(running: RunningCluster, name: str, listed: Sequence[Member]) -> int:
    """Return the id that the running cluster has given to the member `name` of `listed`.

    Names of others are of no account: members are recognised by their peer URLs.
    Raises: ConfigError if `listed` is not that cluster.
    """
    prefix = f"error validating peerURLs {running}: "
    if len(running.members) != len(listed):
        raise ConfigError(prefix + "member count is unequal")
    ids: dict[str, int] = {}
    deadline_s = resolve_deadline()
    for member in running.members:
        difference = ""
        for candidate in listed:
            difference = await find_difference(member.peer_urls, candidate.peer_urls, deadline_s)
            if not difference:
                ids[candidate.name] = member.id
                break
        if difference:
            raise ConfigError(
                f"{prefix}PeerURLs: no match found for existing member ({member.id:x},"
                f" [{' '.join(member.peer_urls)}]), last resolver error ({difference})"
            )
    if name not in ids:
        raise ConfigError(f"{prefix}no existing member has the peer URLs of {name}")
    return ids[name]


async def check_compatible(
    running: RunningCluster, local_id: int, tls: ClientTls | None = None
) -> None:
    """Refuse a cluster whose agreed version this release can't take part in.

    One of its members must say that it can, and none that it can't; who is down is not asked.
    Raises: ConfigError.
    """
    others = [member for member in running.members if member.id != local_id]
    async with PeerClient(tls) as client:
        versions = await asyncio.gather(*(_ask_version(client, other) for other in others))
    verdicts = [_judge(*pair) for pair in zip(others, versions, strict=True)]
    if False in verdicts or True not in verdicts:
        raise ConfigError("incompatible with current running cluster")


def _judge(member: Member, version: str | None) -> bool | None:
    """Tell whether this release can be in a cluster of that version, None if nobody knows."""
    if version is None:
        return None
    found, lowest, highest = map(parse_release, (version, MIN_CLUSTER_VERSION, CLUSTER_VERSION))
    assert lowest is not None
    assert highest is not None
    if found is None:
        log.error("cannot understand the cluster version of member %x (%s)", member.id, version)
        return None
    if lowest <= found <= highest:
        return True
    is_low = found < lowest
    log.warning(
        "the running cluster version(%s) is %s cluster version(%s) supported",
        version,
        "lower than the minimal" if is_low else "higher than the maximum",
        MIN_CLUSTER_VERSION if is_low else CLUSTER_VERSION,
    )
    return False


# Asking


async def _get(client: PeerClient, url: str, timeout_s: float) -> tuple[Any, Mapping[str, str]]:
    """Return JSON and headers of a 200.  Raises: OSError, aiohttp.ClientError; ValueError."""
    async with asyncio.timeout(timeout_s), await client.request("GET", url) as response:
        if response.status != 200:
            raise ValueError(f"it answers {response.status}")
        return json.loads(await read_body(response, RESPONSE_BYTES_MAX)), response.headers


async def _ask_cluster(client: PeerClient, url: str, timeout_s: float) -> RunningCluster:
    """Return the cluster that the peer at `url` is in; its members may be none.

    Raises: _UnusableError.
    """
    try:
        content, headers = await _get(client, f"{url}/members", timeout_s)
        members = _members_of(content)
    except (OSError, aiohttp.ClientError) as error:
        raise _UnusableError(
            f"could not get cluster response from {url}: {_words(error, timeout_s)}"
        ) from error
    except (ValueError, TypeError, KeyError, RecursionError) as error:
        raise _UnusableError(f"could not unmarshal cluster response: {error}") from error
    cluster_id = find_id(headers.get(CLUSTER_ID, ""))
    if cluster_id is None:
        raise _UnusableError("could not parse the cluster ID from cluster res")
    return RunningCluster(cluster_id, members, PROTOCOL in headers, url, V2_QUOTA in headers)


def _members_of(content: Any) -> tuple[Member, ...]:
    """Raises: ValueError, TypeError or KeyError for what is no list of members."""
    if not isinstance(content, list) or len(content) > MEMBERS_COUNT_MAX:
        raise ValueError("not a list of members")
    members = [_member_of(fields) for fields in content]
    if len({member.id for member in members}) != len(members):
        raise ValueError("two members have one id")
    return tuple(sorted(members, key=lambda member: member.id))


def _member_of(fields: Any) -> Member:
    member_id, name = fields["id"], fields.get("name", "")
    if type(member_id) is not int or not 0 < member_id <= UINT64_MAX:
        raise ValueError("a member without an id")
    if not isinstance(name, str):
        raise ValueError("a name that is no text")
    peer_urls = _urls_of(fields["peerURLs"])
    if not peer_urls:
        raise ValueError(f"member {member_id:x} has no peer URLs")
    return Member(
        member_id,
        peer_urls,
        name,
        _urls_of(fields.get("clientURLs", [])),
        is_learner=fields.get("isLearner", False) is True,
    )


def _urls_of(texts: Any) -> tuple[str, ...]:
    if not isinstance(texts, list) or len(texts) > PEER_URLS_COUNT_MAX:
        raise ValueError("not a list of URLs")
    if not all(isinstance(text, str) for text in texts):
        raise ValueError("a URL that is no text")
    return parse_urls(texts)


async def _ask_version(client: PeerClient, member: Member) -> str | None:
    """Return the cluster version that a member knows, None if it does not answer."""
    reason = ""
    for url in member.peer_urls:
        try:
            content, _ = await _get(client, f"{url}/version", JOIN_TIMEOUT_S)
            return str(content["etcdcluster"])[:64]
        except (OSError, aiohttp.ClientError) as error:
            reason = _words(error, JOIN_TIMEOUT_S)
            log.warning("failed to reach the peerURL(%s) of member %x (%s)", url, member.id, reason)
        except (ValueError, TypeError, KeyError, RecursionError) as error:
            reason = str(error)
            log.warning(
                "failed to unmarshal the response body got from the peerURL(%s) of member %x (%s)",
                url,
                member.id,
                reason,
            )
    log.warning("cannot get the version of member %x (%s)", member.id, reason)
    return None


def _words(error: Exception, timeout_s: float) -> str:
    """Return what is worth saying of a failed request, in one line."""
    if isinstance(error, TimeoutError):
        return f"no answer within {timeout_s:g} s"
    cause = getattr(error, "os_error", error)
    return str(getattr(cause, "strerror", None) or error) or type(error).__name__

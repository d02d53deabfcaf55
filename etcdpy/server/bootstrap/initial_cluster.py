"""Derives the initial members of a cluster, and their IDs, from the settings or from discovery.

The initial members agree on the IDs without communicating.

Source: spec/v2/cluster.md sections 1 and 2, spec/v2/members.md section 1.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from etcdpy.base.errors import ConfigError
from etcdpy.base.go.gotext import go_quote
from etcdpy.base.go.urls import parse_initial_cluster
from etcdpy.cluster.membership.identity import derive_cluster_id, derive_member_id
from etcdpy.server.bootstrap.optional import dns_discovery, v2_discovery, v3_discovery
from etcdpy.server.bootstrap.url_comparison import find_difference, resolve_deadline
from etcdpy.server.settings.config import Config
from etcdpy.tree.stored_membership import Member


class NewCluster(NamedTuple):
    """The cluster to create. All of its members compute the same value, except for `local_id`."""

    local_id: int
    initial_members: tuple[Member, ...]  # sorted by ID, with names

    @property
    def cluster_id(self) -> int:
        """The cluster ID, derived from the initial members' IDs."""
        return derive_cluster_id(member.id for member in self.initial_members)


def derive_members(initial_cluster: Mapping[str, Sequence[str]], token: str) -> tuple[Member, ...]:
    """Return the members of `--initial-cluster` with their derived IDs, sorted by ID."""
    members = (
        Member(derive_member_id(urls, token), tuple(sorted(urls)), name)
        for name, urls in initial_cluster.items()
    )
    return tuple(sorted(members, key=lambda member: member.id))


async def plan_new_cluster(
    name: str,
    initial_cluster: Mapping[str, Sequence[str]],
    advertised_peer_urls: Sequence[str],
    token: str,
) -> NewCluster:
    """Return the cluster that the settings describe.

    Raises: ConfigError, with etcd's message, if the settings are inconsistent.
    """
    _check_own_name(name, initial_cluster)
    await _check_own_urls(name, initial_cluster[name], advertised_peer_urls)
    _check_distinct_urls(initial_cluster)
    local_id = derive_member_id(initial_cluster[name], token)
    return NewCluster(local_id, derive_members(initial_cluster, token))


def _check_own_name(name: str, initial_cluster: Mapping[str, Sequence[str]]) -> None:
    if name not in initial_cluster:
        raise ConfigError(
            f"couldn't find local name {go_quote(name)} in the initial cluster configuration"
        )


async def _check_own_urls(name: str, listed: Sequence[str], advertised: Sequence[str]) -> None:
    """Check that `--initial-cluster` lists the peer URLs that this member advertises."""
    own = sorted(listed)
    announced = sorted(advertised)
    difference = await find_difference(announced, own, resolve_deadline())
    if not difference:
        return
    pairs = ",".join(f"{name}={url}" for url in announced)
    missing = sorted(set(own) - set(announced))
    if missing:
        raise ConfigError(
            f"--initial-cluster has {','.join(f'{name}={url}' for url in missing)} but missing from"
            f" --initial-advertise-peer-urls={','.join(announced)} ({difference})"
        )
    extra = sorted(set(announced) - set(own))
    if extra:
        raise ConfigError(
            f"--initial-advertise-peer-urls has {','.join(extra)} but missing from"
            f" --initial-cluster={pairs}"
        )
    raise ConfigError(
        f"failed to resolve {','.join(announced)} to match --initial-cluster={pairs} ({difference})"
    )


def _check_distinct_urls(
    initial_cluster: Mapping[str, Sequence[str]], kind: str = "initial"
) -> None:
    urls = [url for member in initial_cluster.values() for url in member]
    if len(urls) != len(set(urls)):
        pairs = sorted(f"{name}={url}" for name, own in initial_cluster.items() for url in own)
        raise ConfigError(f"{kind} cluster {','.join(pairs)} has duplicate url")


async def plan_bootstrap(config: Config) -> NewCluster:
    """Return the cluster to create. With a discovery service, it holds only this member so far.

    Raises: ConfigError.
    """
    return await plan_new_cluster(
        config.name,
        await _initial_cluster(config),
        config.initial_advertise_peer_urls,
        _token(config),
    )


async def _initial_cluster(config: Config) -> Mapping[str, Sequence[str]]:
    """Return the initial members' peer URLs by name, as far as known before contacting a discovery
    service.

    Raises: ConfigError.
    """
    own = config.initial_advertise_peer_urls
    if config.discovery or config.discovery_token:
        return {config.name: own}
    if config.discovery_srv:
        name = config.discovery_srv_name
        return await dns_discovery.discover_initial_members(
            config.discovery_srv, name, config.name, own
        )
    return config.initial_cluster_urls()


def _token(config: Config) -> str:
    return config.discovery or config.discovery_token or config.initial_cluster_token


async def discover(config: Config, alone: NewCluster) -> NewCluster:
    """Register with the discovery service and return the whole cluster. Raises: ConfigError."""
    pairs = sorted(
        f"{member.name}={url}" for member in alone.initial_members for url in member.peer_urls
    )
    own = ",".join(pairs)
    if config.discovery_token:
        discovered = await v3_discovery.join_v3_cluster(config, alone.local_id, own)
    else:
        discovered = await v2_discovery.join_cluster(
            config.discovery, config.discovery_proxy, alone.local_id, own
        )
    return _plan_discovered_cluster(config, alone, discovered)


def _plan_discovered_cluster(config: Config, alone: NewCluster, discovered: str) -> NewCluster:
    """Return the cluster that discovery found. Raises: ConfigError if two members share a URL."""
    initial_cluster = parse_initial_cluster(discovered)
    _check_distinct_urls(initial_cluster, "discovery")
    return NewCluster(alone.local_id, derive_members(initial_cluster, _token(config)))


async def plan_again(config: Config, member_id: int) -> NewCluster:
    """Return the cluster that member `member_id` was creating when it was interrupted.

    Raises: ConfigError.
    """
    plan = await plan_bootstrap(config)
    if config.discovery:  # the member registered with the discovery service before the interruption
        discovered = await v2_discovery.wait_for_cluster(config.discovery, config.discovery_proxy)
        return _plan_discovered_cluster(config, plan, discovered)
    if config.discovery_token and plan.local_id == member_id:
        return await discover(config, plan)
    return plan


async def list_for_joining(config: Config) -> tuple[Member, ...]:
    """Return the members that a joining member's settings list. Their IDs mean nothing.

    Raises: ConfigError.
    """
    initial_cluster = await _initial_cluster(config)
    _check_own_name(config.name, initial_cluster)
    _check_distinct_urls(initial_cluster)
    if config.discovery or config.discovery_token:
        raise ConfigError("discovery URL should not be set when joining existing initial cluster")
    return derive_members(initial_cluster, config.initial_cluster_token)

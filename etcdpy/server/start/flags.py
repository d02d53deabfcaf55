"""Gathers what the flags say: the settings, and the cluster that they or discovery describe.

Source: spec/v2/cluster.md sections 1 and 2.
"""

import asyncio
from collections.abc import Iterable
from contextlib import suppress

from etcdpy.base.errors import ConfigError
from etcdpy.cluster.peers.client import PeerClient
from etcdpy.http.tls.contexts import ClientTls
from etcdpy.server.bootstrap.initial_cluster import discover, list_for_joining, plan_bootstrap
from etcdpy.server.bootstrap.optional import joining
from etcdpy.server.settings.config import Config
from etcdpy.server.start.evidence import Listed, Settings
from etcdpy.tree.stored_membership import Member


def read_settings(config: Config) -> Settings:
    """Return the settings that decide a start."""
    listed = read_initial_cluster(config)
    return Settings(
        repairs_itself=config.repairs_itself,
        has_join=bool(config.join),
        is_added=config.initial_cluster_state == "existing" and not config.join,
        is_sole=list(listed) == [config.name] and not config.join,
        has_force_flag=config.force_new_cluster,
        has_backup_url=bool(config.backup_url),
        if_empty=config.when_empty,
        cluster_token=config.initial_cluster_token,
    )


def read_initial_cluster(config: Config) -> dict[str, tuple[str, ...]]:
    """Return the peer URLs in `--initial-cluster` by name."""
    with suppress(ConfigError):  # a member that has had data ignores an invalid flag
        return config.initial_cluster_urls()
    return {}


async def look_up_new(config: Config, tls: ClientTls | None) -> Listed:
    """Return the initial members. With v2 discovery, that is only this one so far.

    Raises: ConfigError if the flags contradict each other, or discovery fails.
    """
    plan = await plan_bootstrap(config)
    if config.discovery_token:  # it also accepts a member that has lost its data, so ask afterwards
        plan = await discover(config, plan)
    started_ids: set[int] = set()
    if urls := list_other_urls(config.name, plan.initial_members):
        async with PeerClient(tls) as client:
            started_ids = await fetch_started_ids(client, urls)
    return Listed(plan.local_id, plan.initial_members, has_run=plan.local_id in started_ids)


async def look_up_existing(config: Config, tls: ClientTls | None) -> Listed:
    """Return the place that `member add` has given this member in a running cluster.

    Raises: ConfigError if no listed peer responds, or their cluster has other members.
    """
    listed = await list_for_joining(config)
    running = await joining.fetch_cluster_to_join(list_other_urls(config.name, listed), tls)
    member_id = await joining.get_local_id(running, config.name, listed)
    await joining.check_compatible(running, member_id, tls)
    return Listed(member_id, running.members, member_id in running.started_ids, running.id)


async def fetch_started_ids(client: PeerClient, urls: Iterable[str]) -> set[int]:
    """Return the members that a cluster at any of these peer URLs has seen start."""
    clusters = await asyncio.gather(*(joining.find_cluster(client, url) for url in urls))
    return {member_id for cluster in clusters if cluster for member_id in cluster.started_ids}


def list_other_urls(name: str, listed: Iterable[Member]) -> list[str]:
    """Return the sorted peer URLs of all listed members except `name`."""
    return sorted(url for member in listed if member.name != name for url in member.peer_urls)

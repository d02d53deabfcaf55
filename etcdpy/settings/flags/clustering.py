"""Settings of the cluster that a member founds or joins, and how it changes.

Source: spec/v2/config.md section 2.
"""

from etcdpy.settings.flags.member import DEFAULT_CLIENT_URL, DEFAULT_NAME, DEFAULT_PEER_URL
from etcdpy.settings.kinds import (
    BOOLEAN,
    CLUSTER_STATE,
    CLUSTERING,
    FALLBACK,
    MEMBERS,
    TEXT,
    URLS,
    Setting,
)

DEFAULT_INITIAL_CLUSTER = f"{DEFAULT_NAME}={DEFAULT_PEER_URL}"


class ClusteringSettings:
    """How this member and the others find each other."""

    section = CLUSTERING

    initial_advertise_peer_urls = Setting(
        (DEFAULT_PEER_URL,),
        URLS,
        "Where the other members reach this one.",
        bound="host is not empty",
    )
    initial_cluster = Setting(
        DEFAULT_INITIAL_CLUSTER,
        MEMBERS,
        "The founding members, `name=peer-url,...`; ignored once there is a log."
        " Follows --name and --initial-advertise-peer-urls where only a name is given.",
    )
    initial_cluster_state = Setting(
        "new", CLUSTER_STATE, "Whether to found a cluster (`new`) or to join one (`existing`)."
    )
    initial_cluster_token = Setting(
        "etcd-cluster", TEXT, "Goes into the ids of a new cluster, so that two clusters never mix."
    )
    advertise_client_urls = Setting(
        (DEFAULT_CLIENT_URL,),
        URLS,
        "Where clients reach this member, as the members list tells them.",
        bound="host is not empty",
    )
    discovery = Setting(
        "",
        TEXT,
        "A URL of some v2 server under which the founders meet; in place of --initial-cluster.",
    )
    discovery_fallback = Setting(
        "proxy",
        FALLBACK,
        "What to do when the cluster under --discovery is full: become its `proxy`, or `exit`.",
    )
    discovery_proxy = Setting("", TEXT, "The HTTP proxy through which --discovery is reached.")
    discovery_srv = Setting(
        "", TEXT, "A domain whose SRV records name the founders; in place of --initial-cluster."
    )
    discovery_srv_name = Setting(
        "", TEXT, "A suffix of the names of these records: `_etcd-server-ssl-NAME._tcp`."
    )
    discovery_service = Setting(
        False, BOOLEAN, "Serve `/new?size=N`, which makes a URL for --discovery, to other clusters."
    )
    strict_reconfig_check = Setting(
        True, BOOLEAN, "Refuse changes of members that would lose the quorum."
    )
    initial_election_tick_advance = Setting(
        True, BOOLEAN, "Hold the first election after a start as soon as a majority is connected."
    )
    pre_vote = Setting(True, BOOLEAN, "Accepted for etcd's sake; a pre-vote round is always held.")

"""Settings of the cluster that a member founds or joins, and how it changes.

Source: spec/v2/config.md section 2.
"""

from etcdpy.settings.flags.member import DEFAULT_CLIENT_URL, DEFAULT_NAME, DEFAULT_PEER_URL
from etcdpy.settings.kinds import CLUSTERING, MEMBERS, URLS, Setting, choice

DEFAULT_INITIAL_CLUSTER = f"{DEFAULT_NAME}={DEFAULT_PEER_URL}"


class ClusteringSettings:
    """How this member and the others find each other."""

    section = CLUSTERING

    initial_advertise_peer_urls = Setting(
        (DEFAULT_PEER_URL,),
        "Where the other members reach this one.",
        URLS,
        bound="host is not empty",
    )
    initial_cluster = Setting(
        DEFAULT_INITIAL_CLUSTER,
        "The founding members, `name=peer-url,...`; ignored once there is a log."
        " Follows --name and --initial-advertise-peer-urls where only a name is given.",
        MEMBERS,
    )
    initial_cluster_state = Setting(
        "new",
        "Whether to found a cluster (`new`) or to join one (`existing`).",
        choice("new", "existing"),
    )
    initial_cluster_token = Setting(
        "etcd-cluster", "Goes into the ids of a new cluster, so that two clusters never mix."
    )
    advertise_client_urls = Setting(
        (DEFAULT_CLIENT_URL,),
        "Where clients reach this member, as the members list tells them.",
        URLS,
        bound="host is not empty",
    )
    discovery = Setting(
        "", "A URL of some v2 server under which the founders meet; in place of --initial-cluster."
    )
    discovery_fallback = Setting(
        "proxy",
        "What to do when the cluster under --discovery is full: become its `proxy`, or `exit`.",
        choice("proxy", "exit"),
    )
    discovery_proxy = Setting("", "The HTTP proxy through which --discovery is reached.")
    discovery_srv = Setting(
        "", "A domain whose SRV records name the founders; in place of --initial-cluster."
    )
    discovery_srv_name = Setting(
        "", "A suffix of the names of these records: `_etcd-server-ssl-NAME._tcp`."
    )
    discovery_service = Setting(
        False, "Serve `/new?size=N`, which makes a URL for --discovery, to other clusters."
    )
    strict_reconfig_check = Setting(True, "Refuse changes of members that would lose the quorum.")
    initial_election_tick_advance = Setting(
        True, "Hold the first election after a start as soon as a majority is connected."
    )
    pre_vote = Setting(True, "Hold a pre-vote before each election; always on, `false` warns.")

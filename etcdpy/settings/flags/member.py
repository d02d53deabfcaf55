"""Settings of one member: its name, its disk, and where it listens.

Source: spec/v2/config.md section 2.
"""

from etcdpy.settings.kinds import MEMBER, NUMBER64, URLS, Setting

DEFAULT_NAME = "default"
DEFAULT_CLIENT_URL = "http://localhost:2379"
DEFAULT_PEER_URL = "http://localhost:2380"
DEFAULT_SNAPSHOT_COUNT = 100_000
DEFAULT_CATCH_UP_COUNT = 5_000


class MemberSettings:
    """What one member is and where it is."""

    section = MEMBER

    name = Setting(DEFAULT_NAME, "What people call this member; unique in its cluster.")
    data_dir = Setting("", "Where the data is kept; `NAME.etcd` if empty.")
    wal_dir = Setting("", "Where the log is kept; inside the data dir if empty.")
    snapshot_count = Setting(
        DEFAULT_SNAPSHOT_COUNT,
        "Entries that are applied between two snapshots.",
        NUMBER64,
        unit="entries",
        bound=f"0 means {DEFAULT_SNAPSHOT_COUNT}",
    )
    listen_peer_urls = Setting(
        (DEFAULT_PEER_URL,),
        "Where this member listens for other members.",
        URLS,
        bound="host is an IP address or localhost",
    )
    listen_client_urls = Setting(
        (DEFAULT_CLIENT_URL,),
        "Where this member listens for clients; needs --advertise-client-urls.",
        URLS,
        bound="host is an IP address or localhost",
    )
    listen_client_http_urls = Setting(
        (),
        "Where this member listens for clients as well;"
        " HTTP and gRPC are spoken at all their URLs.",
        URLS,
        bound="host is an IP address or localhost",
    )
    max_snapshots = Setting(5, "Snapshot files that are kept.", unit="files", bound="0 keeps all")
    max_wals = Setting(
        5,
        "Log files that are kept; those still needed for a restart always are.",
        unit="files",
        bound="0 keeps all",
    )
    socket_reuse_port = Setting(
        False,
        "Listen with SO_REUSEPORT: another process that does so too may have the same port.",
        yaml="socket-options.reuse-port",
    )
    socket_reuse_address = Setting(
        False,
        "Accepted for etcd's sake; every listener has SO_REUSEADDR.",
        yaml="socket-options.reuse-address",
    )
    catch_up_count = Setting(
        DEFAULT_CATCH_UP_COUNT,
        "Entries that stay in memory behind a snapshot, for members that lag a little.",
        NUMBER64,
        flag="experimental-snapshot-catchup-entries",
        unit="entries",
        bound=f"0 means {DEFAULT_CATCH_UP_COUNT}",
        yaml="experimental-snapshot-catch-up-entries",
    )
    enable_v2 = Setting(True, "Serve the v2 API; without it `/v2` is not found.")
    max_learners = Setting(
        1,
        "How many learners the cluster may have when this member is asked to add one.",
        unit="members",
    )

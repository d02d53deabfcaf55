"""Settings for the v2 proxy mode, in which the process forwards requests and stores no keys.

Source: spec/v2/config.md section 2, spec/v2/cluster.md section 9.
"""

from etcdpy.server.settings.definitions import PROXY, Setting, choice

OFF, READONLY, ON = "off", "readonly", "on"


class ProxySettings:
    """The mode and timeouts of the v2 proxy."""

    section = PROXY

    proxy = Setting(
        OFF,
        "Run as a v2 proxy for the members of --initial-cluster instead of as a member."
        " `readonly` forwards only GET requests. A data directory that was used before keeps its"
        " role regardless of this flag. Quote the value in YAML.",
        choice(OFF, READONLY, ON),
    )
    proxy_failure_wait_ms = Setting(
        5000, "Time for which the v2 proxy avoids a member after failing to reach it."
    )
    proxy_refresh_interval_ms = Setting(
        30000,
        "Interval at which the v2 proxy refreshes the member list and the client URLs.",
        allowed="at least 100",
    )
    proxy_dial_timeout_ms = Setting(
        1000, "Timeout for the v2 proxy to connect to a member.", allowed="0 means no timeout"
    )
    proxy_write_timeout_ms = Setting(
        5000,
        "Timeout for the v2 proxy to send a request to a member.",
        allowed="0 means no timeout",
    )
    proxy_read_timeout_ms = Setting(
        0,
        "Timeout for the v2 proxy to receive data from a member. It also ends idle watches.",
        allowed="0 means no timeout",
    )
    proxy_coalesce = Setting(
        False,
        "Make the v2 proxy combine watches of the same key by the same user into one watch on a"
        " member.",
    )

"""Settings for the v2 proxy mode, in which the process forwards requests and stores no keys.

Source: spec/v2/config.md section 2, spec/v2/cluster.md section 9.
"""

from typing import Annotated

from etcdpy.server.settings.definitions import PROXY, Section, choice, setting

OFF = "off"
READONLY = "readonly"
ON = "on"


class ProxySettings(Section, title=PROXY):
    """The mode and timeouts of the v2 proxy."""

    proxy: Annotated[str, choice(OFF, READONLY, ON)] = setting(
        OFF,
        "Run as a v2 proxy for the members of --initial-cluster instead of as a member."
        " `readonly` forwards only GET requests. A data directory that was used before keeps its"
        " role regardless of this flag. Quote the value in YAML.",
    )
    proxy_failure_wait_ms: int = setting(
        5000, "Time for which the v2 proxy avoids a member after failing to reach it."
    )
    proxy_refresh_interval_ms: int = setting(
        30000,
        "Interval at which the v2 proxy refreshes the member list and the client URLs.",
        allowed="at least 100",
    )
    proxy_dial_timeout_ms: int = setting(
        1000, "Timeout for the v2 proxy to connect to a member.", allowed="0 means no timeout"
    )
    proxy_write_timeout_ms: int = setting(
        5000,
        "Timeout for the v2 proxy to send a request to a member.",
        allowed="0 means no timeout",
    )
    proxy_read_timeout_ms: int = setting(
        0,
        "Timeout for the v2 proxy to receive data from a member. It also ends idle watches.",
        allowed="0 means no timeout",
    )
    proxy_coalesce: bool = setting(
        False,
        "Make the v2 proxy combine watches of the same key by the same user into one watch on a"
        " member.",
        is_own=True,
    )

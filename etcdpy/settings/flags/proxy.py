"""Settings of a proxy, which stands in the place of a member and has no data.

Source: spec/v2/config.md section 2, spec/v2/cluster.md section 9.
"""

from etcdpy.settings.kinds import PROXY, Setting, choice

OFF, READONLY, ON = "off", "readonly", "on"


class ProxySettings:
    """How requests are handed to members, and what is not waited for."""

    section = PROXY

    proxy = Setting(
        OFF,
        "Hand requests to the members of --initial-cluster instead of being one of them;"
        " `readonly` hands on GET only. Once a data directory is used, it is what decides."
        " In a YAML file, in quotes.",
        choice(OFF, READONLY, ON),
    )
    proxy_failure_wait_ms = Setting(
        5000, "How long a member is left alone that could not be reached."
    )
    proxy_refresh_interval_ms = Setting(
        30000,
        "How often the members are asked who they are and where clients reach them.",
        bound="100 at least",
    )
    proxy_dial_timeout_ms = Setting(
        1000, "How long a connection to a member may take.", bound="0 for any time"
    )
    proxy_write_timeout_ms = Setting(
        5000, "How long a member may leave a request unread.", bound="0 for any time"
    )
    proxy_read_timeout_ms = Setting(
        0, "How long a member may be silent; ends watches too.", bound="0 for any time"
    )
    proxy_coalesce = Setting(
        False,
        "Hold watches of the same key by the same user as one watch at a member, and tell all"
        " of them what it is told.",
    )

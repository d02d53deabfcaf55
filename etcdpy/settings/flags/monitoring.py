"""Settings of where a member's metrics and health are served.

Source: spec/v2/config.md section 2.
"""

from etcdpy.settings.kinds import MONITORING, URLS, Setting


class MonitoringSettings:
    """Where a member may be looked at."""

    section = MONITORING

    listen_metrics_urls = Setting(
        (),
        "Where `/metrics` and the health pages are served as well, beside the clients' URLs.",
        URLS,
        bound="host is an IP address or localhost",
    )

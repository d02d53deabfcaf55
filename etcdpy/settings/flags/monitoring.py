"""Settings of where a member's metrics and health are served, and which version it reports.

Source: spec/v2/config.md section 2.
"""

from etcdpy import ETCD_VERSION
from etcdpy.base.reported_version import ReportedVersion
from etcdpy.settings.kinds import MONITORING, URLS, Kind, Setting

_VERSION = Kind("text", "string", lambda text: ReportedVersion(text).text)


class MonitoringSettings:
    """Where a member may be looked at."""

    section = MONITORING

    listen_metrics_urls = Setting(
        (),
        "Where `/metrics` and the health pages are served as well, beside the clients' URLs.",
        URLS,
        bound="host is an IP address or localhost",
    )
    reported_version = Setting(
        ETCD_VERSION,
        "The etcd version that clients see in Status, `/version` and metrics. Not an etcd flag.",
        _VERSION,
        bound="3.MINOR.PATCH",
    )

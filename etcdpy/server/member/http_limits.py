"""Converts the settings to the limits of the HTTP server."""

from etcdpy.http.overload.limit_tracking import Limits
from etcdpy.server.settings.flags.limits import LimitSettings

_MS_PER_S = 1000


def limits_of(settings: LimitSettings) -> Limits:
    """Return the limits that the settings specify. A timeout of 0 becomes None: no timeout."""
    return Limits(
        head_timeout_s=settings.head_timeout_ms / _MS_PER_S or None,
        body_timeout_s=settings.body_timeout_ms / _MS_PER_S or None,
        send_timeout_s=settings.send_timeout_ms / _MS_PER_S or None,
        head_bytes_max=settings.head_bytes_max,
        body_bytes_max=settings.body_bytes_max,
    )

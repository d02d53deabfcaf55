"""Logs how far the backup is behind and why, at a limited rate."""

import logging
from typing import Final

from etcdpy.base.log_thinning import LogThinner
from etcdpy.server.backup.shipping.status import ShippingStatus

log = logging.getLogger("etcdpy.backup")

#: A backup that is further behind than this is logged, even if nothing has failed.
LAG_MAX_S: Final = 10.0
#: The least time between two warnings.
WARNING_INTERVAL_S: Final = 30.0


class Reporter:
    """Warns while the backup fails or is behind, and logs when that has ended."""

    def __init__(self) -> None:
        self._thinner = LogThinner(interval_s=WARNING_INTERVAL_S)
        self._has_warned = False

    def check(self, status: ShippingStatus, delay: str, now_s: float) -> None:
        """Log the leader's status if that is due. `delay` explains a lag without an error."""
        if not status.error and status.lag_s <= LAG_MAX_S:
            if self._has_warned and status.shipped is not None:
                self._has_warned = False
                log.info("the backup to %s has caught up", status.url)
        elif self._thinner.is_due(now_s):
            self._has_warned = True
            log.warning(
                "the backup to %s is %.0fs and %d entries behind: %s",
                status.url,
                status.lag_s,
                status.lag_entries,
                status.error or delay,
            )

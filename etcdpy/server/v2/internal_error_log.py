"""Log the cause of a cluster failure that the client sees only as an internal server error.

Source: spec/v2/members.md section 3.2, spec/v2/auth.md section 3.4.
"""

import logging

from etcdpy.base.error_texts import NOT_ENOUGH_STARTED, UNHEALTHY
from etcdpy.cluster.membership.timeout_causes import CONNECTION_LOST, LEADER_FAILED

_log = logging.getLogger("etcdpy.etcdserver.api.etcdhttp")

# The causes that etcd expects. It logs any other cause as unexpected.
_EXPECTED_CAUSES = (NOT_ENOUGH_STARTED, UNHEALTHY, CONNECTION_LOST.decode(), LEADER_FAILED.decode())


def log_cause(cause: str) -> None:
    """Log the cause of an "Internal Server Error" response."""
    if cause in _EXPECTED_CAUSES:
        _log.error("%s", cause)
    else:
        _log.error("got unexpected response error (%s)", cause)

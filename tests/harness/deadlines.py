"""How long a test waits before it reports a hang.

A deadline only ends a test that has already failed, so it is generous. The environment variable
`ETCDPY_PATIENCE` multiplies all of them, for a machine that is slower still. A time that is part of
a test's meaning, such as that of a request that must time out, does not belong here.
"""

import os

_PATIENCE = float(os.environ.get("ETCDPY_PATIENCE") or 1)


def scaled(seconds: float) -> float:
    """Return a deadline that is `seconds` long by default, where neither constant fits."""
    return seconds * _PATIENCE


DEADLINE_S = scaled(60)
#: For installations, builds and the rounds of a campaign.
LONG_DEADLINE_S = scaled(600)

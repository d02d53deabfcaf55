"""Settings that can cost acknowledged writes.

Source: spec/v2/config.md section 2.
"""

from etcdpy.settings.kinds import UNSAFE, Setting


class UnsafeSettings:
    """What gives up a promise."""

    section = UNSAFE

    force_new_cluster = Setting(
        False,
        "Go on alone with the data of a cluster that has lost its majority;"
        " for one start, ignored where there is no log.",
    )
    unsafe_no_fsync = Setting(
        False, "Answer writes before they are safe on disk: a power cut loses data."
    )

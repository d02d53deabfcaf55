"""Settings that can cause the loss of acknowledged writes.

Source: spec/v2/config.md section 2.
"""

from etcdpy.server.settings.definitions import UNSAFE, Setting


class UnsafeSettings:
    """Flags that give up a durability or consistency guarantee."""

    section = UNSAFE

    force_new_cluster = Setting(
        False,
        "Turn this member into a one-member cluster with its existing data, to recover from a"
        " loss of quorum. Use it for one start only. Ignored if the member has no data.",
    )
    unsafe_no_fsync = Setting(
        False, "Acknowledge writes without fsync. A power failure then loses data."
    )

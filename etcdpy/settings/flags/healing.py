"""Settings of automatic repair and membership, which etcd does not have."""

from etcdpy.base.errors import ConfigError
from etcdpy.settings.definitions import HEALING, URLS, Setting

#: More voters only slow down each write.
CLUSTER_SIZE_MAX = 9


class HealingSettings:
    """Which changes a cluster makes without an operator."""

    section = HEALING

    auto_repair = Setting(
        False,
        "Let a member whose data is lost, damaged or rolled back replace itself under a new member"
        " ID, rebuild a member that has diverged, and move leadership off a slow disk. Set it on"
        " every member. --join implies it.",
    )
    join = Setting[tuple[str, ...]](
        (),
        "Peer URLs of the cluster's members, or one URL whose DNS name resolves to all of them."
        " A member without data joins the cluster that it finds there, or founds it together with"
        " the others. Replaces --initial-cluster; set the same value on every member.",
        URLS,
    )
    cluster_size = Setting(
        0,
        "Number of voting members of a cluster that --join founds or adopts. Further members become"
        " standbys. Change it later with `etcdctl cluster resize`.",
        allowed=f"from 1 to {CLUSTER_SIZE_MAX}; required with --join",
    )
    join_token_file = Setting(
        "",
        "File with a secret that members must know to join or to replace themselves. Without it or"
        " --peer-client-cert-auth, only members on loopback may join.",
    )

    def check_healing(self) -> None:
        """Reject incomplete settings for --join. Raises: ConfigError."""
        if self.join and not 1 <= self.cluster_size <= CLUSTER_SIZE_MAX:
            raise ConfigError(
                f"--join needs a --cluster-size from 1 to {CLUSTER_SIZE_MAX}"
                f" (set to {self.cluster_size})"
            )
        if self.cluster_size and not self.join:
            raise ConfigError("--cluster-size is set without --join")
        if self.join_token_file and not self.repairs_itself:
            raise ConfigError("--join-token-file is set without --join or --auto-repair")

    @property
    def repairs_itself(self) -> bool:
        """Whether --auto-repair is set or implied."""
        return self.auto_repair or bool(self.join)

"""The names that etcd 3.6 gave to its `--experimental-…` flags: plain flags and feature gates.

Both spellings are accepted. The settings are defined under the old names, and `resolve` converts
the new names to them.

Source: docs/reference/configuration.md.
"""

from collections.abc import Mapping

from etcdpy.base.errors import ConfigError
from etcdpy.server.settings.config import FIELDS
from etcdpy.server.settings.flags.gates import ALL_OF_STAGE, GATES, parse_gates
from etcdpy.server.settings.flags.ignored import NO_EFFECT_FLAGS, warn_no_effect

PREFIX = "experimental-"
GATES_FLAG = "feature-gates"

#: New flag names. The old name of each is `PREFIX` followed by the new one.
RENAMED = (
    "bootstrap-defrag-threshold-megabytes",
    "compact-hash-check-time",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "corrupt-check-time",
    "distributed-tracing-address",
    "distributed-tracing-instance-id",
    "distributed-tracing-sampling-rate",
    "distributed-tracing-service-name",
    "downgrade-check-time",
    "enable-distributed-tracing",
    "memory-mlock",
    "peer-skip-client-san-verification",
    "snapshot-catchup-entries",
    "warning-apply-duration",
    "warning-unary-request-duration",
    "watch-progress-notify-interval",
)
#: Keys in the configuration file that differ from their flag.
_KEYS = {
    "peer-skip-client-san-verification": "peer-transport-security.skip-client-san-verification"
}

_OLD = {row.flag: row for row in FIELDS} | NO_EFFECT_FLAGS
#: The new names by flag. Each is validated by the field of its old name.
NEW_NAMES = {
    flag: _OLD[PREFIX + flag]._replace(
        flag=flag, key=_KEYS.get(flag, flag), help=f"Same as --{PREFIX}{flag}.", unit="", allowed=""
    )
    for flag in RENAMED
}
#: Every flag that sets something, under its old and its new name.
SETTINGS = _OLD | NEW_NAMES


def resolve(values: Mapping[str, object]) -> dict[str, object]:
    """Return `values` with new flag names replaced by old ones, and warn about any without effect.

    Raises: ConfigError, with etcd's message, if a setting is given under both names.
    """
    resolved = {flag: value for flag, value in values.items() if flag not in NEW_NAMES}
    for flag in RENAMED:
        if flag not in values:
            continue
        old = PREFIX + flag
        if old in values:
            raise ConfigError(
                f"cannot set --{old} and --{flag} at the same time, please use --{flag} only"
            )
        if old in NO_EFFECT_FLAGS:
            warn_no_effect(f"--{flag}", old)
        resolved[old] = values[flag]
    pairs = resolved.pop(GATES_FLAG, ())
    assert isinstance(pairs, tuple)
    _apply_gates(parse_gates(",".join(pairs)), resolved)
    return resolved


def _apply_gates(gates: Mapping[str, bool], values: dict[str, object]) -> None:
    """Set the flags that correspond to `gates` in `values`. Raises: ConfigError."""
    without_flag = []
    for name, (stage, flag) in GATES.items():
        stage_gate = ALL_OF_STAGE[stage]
        if not flag:
            if gates.get(name, gates.get(stage_gate)):
                without_flag.append(f"{name}=true")
        elif name not in gates:
            if stage_gate in gates:
                values.setdefault(flag, gates[stage_gate])
        elif flag in values:
            new = f"--{GATES_FLAG}={name}={str(gates[name]).lower()}"
            raise ConfigError(
                f"cannot specify both flags: --{flag}={str(values[flag]).lower()} and {new}"
                f" at the same time, please just use {new}"
            )
        else:
            if flag in NO_EFFECT_FLAGS:
                warn_no_effect(name, flag)
            values[flag] = gates[name]
    if without_flag:
        values[GATES_FLAG] = tuple(without_flag)
    if gates.get("LeaseCheckpointPersist") and not values.get(GATES["LeaseCheckpoint"].flag):
        raise ConfigError(
            "enabling feature gate LeaseCheckpointPersist requires enabling feature gate"
            " LeaseCheckpoint"
        )

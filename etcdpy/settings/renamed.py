"""The names that etcd 3.6 gave to its `--experimental-…` flags: plain flags and feature gates.

Both spellings are accepted.  `resolve` turns the new ones into the old ones, under which the
settings are defined.
Source: docs/configuration.md.
"""

import logging
from collections.abc import Mapping
from typing import NamedTuple

from etcdpy.base.errors import ConfigError
from etcdpy.base.strconv import parse_bool
from etcdpy.settings.config import FIELDS
from etcdpy.settings.flags.ignored import WITHOUT_EFFECT, warn_of_no_effect
from etcdpy.settings.kinds import Kind, Setting

log = logging.getLogger("etcdpy.etcdmain")

PREFIX = "experimental-"
GATES_FLAG = "feature-gates"

#: The old flag of each is `PREFIX` and its name.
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
    "watch-progress-notify-interval",
)
#: Keys in the configuration file that differ from their flag.
_KEYS = {
    "peer-skip-client-san-verification": "peer-transport-security.skip-client-san-verification"
}


class Gate(NamedTuple):
    """A feature gate; `flag` is the flag that it replaces, empty if etcdpy lacks the feature."""

    stage: str  # the gate that sets all of its stage
    flag: str = ""


_ALPHA, _BETA = "AllAlpha", "AllBeta"
GATES = {
    "CompactHashCheck": Gate(_ALPHA, f"{PREFIX}compact-hash-check-enabled"),
    "FastLeaseKeepAlive": Gate(_BETA),
    "InitialCorruptCheck": Gate(_ALPHA, f"{PREFIX}initial-corrupt-check"),
    "LeaseCheckpoint": Gate(_ALPHA, f"{PREFIX}enable-lease-checkpoint"),
    "LeaseCheckpointPersist": Gate(_ALPHA, f"{PREFIX}enable-lease-checkpoint-persist"),
    "PriorityRequest": Gate(_ALPHA),
    "SetMemberLocalAddr": Gate(_ALPHA),
    "StopGRPCServiceOnDefrag": Gate(_ALPHA, f"{PREFIX}stop-grpc-service-on-defrag"),
    "TxnModeWriteWithSharedBuffer": Gate(_BETA, f"{PREFIX}txn-mode-write-with-shared-buffer"),
}


def parse_gates(text: str) -> dict[str, bool]:
    """Read `Name=true,Name=false`.  Raises: ValueError in etcd's words."""
    gates = {}
    for pair in filter(None, map(str.strip, text.split(","))):
        name, equals, value = (part.strip() for part in pair.partition("="))
        if not equals:
            raise ValueError(f"missing bool value for {name}")
        try:
            gates[name] = parse_bool(value)
        except ValueError as error:
            raise ValueError(f"invalid value of {name}={value}, err: {error}") from None
        if name not in (*GATES, _ALPHA, _BETA):
            raise ValueError(f"unrecognized feature gate: {name}")
    return gates


GATE_LIST = Kind("list of feature gates", "string", parse_gates)

_OLD = {row.flag: row for row in FIELDS} | WITHOUT_EFFECT
#: By flag.  They only describe how a value is read: `Config` has no field for them.
NEW_NAMES: dict[str, Setting[object]] = {
    GATES_FLAG: Setting(
        None,
        f"Turn features on or off, as `Name=true,Name=false`: {', '.join(GATES)}.",
        GATE_LIST,
        flag=GATES_FLAG,
        yaml=GATES_FLAG,
    ),
    **{
        flag: Setting(
            None,
            f"The same as --{PREFIX}{flag}.",
            _OLD[PREFIX + flag].kind,
            flag=flag,
            yaml=_KEYS.get(flag, flag),
        )
        for flag in RENAMED
    },
}


def resolve(values: Mapping[str, object]) -> dict[str, object]:
    """Return values by flag with the old names only, and warn of new ones that have no effect.

    Raises: ConfigError, in etcd's words, if a setting is given under both names.
    """
    resolved = {flag: value for flag, value in values.items() if flag not in NEW_NAMES}
    for flag in (flag for flag in RENAMED if flag in values):
        old = PREFIX + flag
        if old in values:
            raise ConfigError(
                f"cannot set --{old} and --{flag} at the same time, please use --{flag} only"
            )
        if old in WITHOUT_EFFECT:
            warn_of_no_effect(f"--{flag}", old)
        resolved[old] = values[flag]
    gates = values.get(GATES_FLAG, {})
    assert isinstance(gates, dict)
    _apply_gates(gates, resolved)
    return resolved


def _apply_gates(gates: Mapping[str, bool], values: dict[str, object]) -> None:
    """Set the flags that `gates` stand for.  Raises: ConfigError."""
    for name, (stage, flag) in GATES.items():
        if name not in gates:
            if flag and stage in gates:
                values.setdefault(flag, gates[stage])
        elif not flag:
            log.warning('feature gate "%s" has no effect: etcdpy does not implement it', name)
        elif flag in values:
            new = f"--{GATES_FLAG}={name}={str(gates[name]).lower()}"
            raise ConfigError(
                f"cannot specify both flags: --{flag}={str(values[flag]).lower()} and {new}"
                f" at the same time, please just use {new}"
            )
        else:
            if flag in WITHOUT_EFFECT:
                warn_of_no_effect(name, flag)
            values[flag] = gates[name]
    if gates.get("LeaseCheckpointPersist") and not values.get(GATES["LeaseCheckpoint"].flag):
        raise ConfigError(
            "enabling feature gate LeaseCheckpointPersist requires enabling feature gate"
            " LeaseCheckpoint"
        )

"""etcd flags that are accepted but have no effect, and the replacements for etcd 2's flags.

An existing etcd unit file must be able to start a member. A flag without effect is therefore
validated and logs one warning, instead of stopping the start. Flags from etcd 2 and older are
rejected, as etcd 3 rejects them, but the error names their replacement.

Source: spec/v2/config.md section 2.
"""

import logging
from collections.abc import Mapping

from etcdpy.base.errors import ConfigError
from etcdpy.base.go.gotext import go_quote
from etcdpy.server.settings.definitions import (
    BOOLEAN,
    DURATION,
    INT,
    STRING,
    UINT,
    Setting,
    ValueType,
)

log = logging.getLogger("etcdpy.etcdmain")


def parse_v2_phase(text: str) -> str:
    """Validate a `--v2-deprecation` phase. Raises: ValueError with etcd's message."""
    if text not in (
        "not-yet",
        "write-only",
        "write-only-skip-check",
        "write-only-drop-data",
        "gone",
    ):
        raise ValueError(f"invalid value {go_quote(text)}")
    return text


V2_PHASE = ValueType("deprecation phase", "string", parse_v2_phase)

#: The tracing sampling rate is given per million.
_TRACES_MAX = 1_000_000
_NO_FILE = "there is no database file"
_NO_TRACES = "requests are not traced"

_FLAGS: dict[str, tuple[ValueType[object], str]] = {
    "backend-batch-interval": (DURATION, _NO_FILE),
    "backend-batch-limit": (INT, _NO_FILE),
    "backend-bbolt-freelist-type": (STRING, _NO_FILE),
    "enable-pprof": (BOOLEAN, "pprof only profiles Go programs"),
    "experimental-backend-bbolt-freelist-type": (STRING, _NO_FILE),
    "experimental-bootstrap-defrag-threshold-megabytes": (UINT, _NO_FILE),
    "experimental-distributed-tracing-address": (STRING, _NO_TRACES),
    "experimental-distributed-tracing-instance-id": (STRING, _NO_TRACES),
    "experimental-distributed-tracing-sampling-rate": (INT, _NO_TRACES),
    "experimental-distributed-tracing-service-name": (STRING, _NO_TRACES),
    "experimental-downgrade-check-time": (DURATION, "cluster downgrades are not supported"),
    "experimental-enable-distributed-tracing": (BOOLEAN, _NO_TRACES),
    "experimental-enable-v2v3": (STRING, "v2 keys are stored separately from v3 keys"),
    "experimental-memory-mlock": (
        BOOLEAN,
        f"{_NO_FILE}; to prevent swapping, set MemorySwapMax=0 in the systemd unit",
    ),
    "experimental-stop-grpc-service-on-defrag": (
        BOOLEAN,
        "defragmentation does not block requests",
    ),
    "experimental-txn-mode-write-with-shared-buffer": (BOOLEAN, _NO_FILE),
    "log-output": (STRING, "use --log-outputs"),
    "v2-deprecation": (V2_PHASE, "the v2 API remains supported; disable it with --enable-v2=false"),
}

#: The flags without effect. Their values are validated as in etcd, and `help` gives the reason.
NO_EFFECT_FLAGS = {
    flag: Setting(None, reason, value_type, flag=flag, yaml=flag)
    for flag, (value_type, reason) in _FLAGS.items()
}


def validate_no_effect_flags(values: Mapping[str, object]) -> None:
    """Validate the flags without effect as etcd does. `values` holds the given flags by name.

    Raises: ConfigError with etcd's message, even though the values are never used.
    """
    if values.get("experimental-enable-distributed-tracing"):
        rate = values.get("experimental-distributed-tracing-sampling-rate", 0)
        assert isinstance(rate, int)
        if not 0 <= rate <= _TRACES_MAX:
            reason = "positive" if rate < 0 else f"less than {_TRACES_MAX}"
            raise ConfigError(
                "distributed tracing configurition is not valid:"
                f" (tracing sampling rate must be {reason})"
            )


def warn_no_effect(name: str, flag: str) -> None:
    """Log why a flag has no effect. `name` is the spelling that the user gave."""
    log.warning('"%s" has no effect: %s', name, NO_EFFECT_FLAGS[flag].help)


#: Flags of etcd 2 and 0.4 that etcd 3 removed, with their replacements (empty if there is none).
REMOVED_FLAGS: dict[str, str] = {
    "addr": "--advertise-client-urls",
    "bind-addr": "--listen-client-urls",
    "ca-file": "--trusted-ca-file with --client-cert-auth",
    "cpuprofile": "",
    "experimental-auto-compaction-retention": "--auto-compaction-retention",
    "experimental-gRPC-addr": "--listen-client-urls",
    "experimental-v3demo": "",
    "http-read-timeout": "",
    "http-write-timeout": "",
    "peer-addr": "--initial-advertise-peer-urls",
    "peer-bind-addr": "--listen-peer-urls",
    "peer-ca-file": "--peer-trusted-ca-file with --peer-client-cert-auth",
    "peers": "--initial-cluster",
    "peers-file": "--initial-cluster",
}


def removed_flag_hint(flag: str) -> str:
    """Return a hint naming the replacement of a flag from etcd 2 or older; empty for other
    flags.
    """
    if flag not in REMOVED_FLAGS:
        return ""
    successor = REMOVED_FLAGS[flag]
    return f"etcd 3 removed this flag: {f'use {successor}' if successor else 'leave it out'}"

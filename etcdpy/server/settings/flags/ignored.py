"""etcd flags that are accepted but have no effect, and the replacements for etcd 2's flags.

An existing etcd unit file must be able to start a member. A flag without effect is therefore
validated and logs one warning, instead of stopping the start. Flags from etcd 2 and older are
rejected, as etcd 3 rejects them, but the error names their replacement.

Source: spec/v2/config.md section 2.
"""

import logging
from collections.abc import Mapping
from typing import Annotated

from etcdpy.base.errors import ConfigError
from etcdpy.base.go.gotext import go_quote
from etcdpy.server.settings.definitions import (
    Duration,
    Int,
    Section,
    ValueType,
    declared_settings,
    setting,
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


class NoEffectSettings(Section, title="Without effect", defer_build=False):
    """Flags that are validated as in etcd, and then dropped. Their help gives the reason."""

    backend_batch_interval: Duration = setting(None, _NO_FILE)
    backend_batch_limit: Int = setting(None, _NO_FILE)
    backend_bbolt_freelist_type: str = setting(None, _NO_FILE)
    enable_pprof: bool = setting(None, "pprof only profiles Go programs")
    experimental_backend_bbolt_freelist_type: str = setting(None, _NO_FILE)
    experimental_bootstrap_defrag_threshold_megabytes: int = setting(None, _NO_FILE)
    experimental_distributed_tracing_address: str = setting(None, _NO_TRACES)
    experimental_distributed_tracing_instance_id: str = setting(None, _NO_TRACES)
    experimental_distributed_tracing_sampling_rate: Int = setting(None, _NO_TRACES)
    experimental_distributed_tracing_service_name: str = setting(None, _NO_TRACES)
    experimental_downgrade_check_time: Duration = setting(
        None, "cluster downgrades are not supported"
    )
    experimental_enable_distributed_tracing: bool = setting(None, _NO_TRACES)
    experimental_enable_v2v3: str = setting(None, "v2 keys are stored separately from v3 keys")
    experimental_memory_mlock: bool = setting(
        None, f"{_NO_FILE}; to prevent swapping, set MemorySwapMax=0 in the systemd unit"
    )
    experimental_stop_grpc_service_on_defrag: bool = setting(
        None, "defragmentation does not block requests"
    )
    experimental_txn_mode_write_with_shared_buffer: bool = setting(None, _NO_FILE)
    log_output: str = setting(None, "use --log-outputs")
    v2_deprecation: Annotated[str, V2_PHASE] = setting(
        None, "the v2 API remains supported; disable it with --enable-v2=false"
    )


NO_EFFECT_FLAGS = {row.flag: row for row in declared_settings(NoEffectSettings)}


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
#: A replacement takes other values. A flag that was only renamed is its setting's `former_flag`.
REMOVED_FLAGS: dict[str, str] = {
    "addr": "--advertise-client-urls",
    "bind-addr": "--listen-client-urls",
    "cpuprofile": "",
    "experimental-gRPC-addr": "--listen-client-urls",
    "experimental-v3demo": "",
    "http-read-timeout": "",
    "http-write-timeout": "",
    "peer-addr": "--initial-advertise-peer-urls",
    "peer-bind-addr": "--listen-peer-urls",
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
    advice = f"use {successor}" if successor else "leave it out"
    return f"etcd 3 removed this flag: {advice}"

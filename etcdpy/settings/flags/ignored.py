"""Flags of etcd that are taken and do nothing here, and those of etcd 2 with their successors.

A unit file of etcd's starts a member: each flag without effect is checked and warned of once, so
that an operator hears what does nothing, instead of finding out which flag to delete.  Those of
etcd 2 and older stay refused, as by etcd, but with what took their place.
Source: spec/v2/config.md section 2.
"""

import logging
from collections.abc import Mapping

from etcdpy.base.errors import ConfigError
from etcdpy.base.gotext import go_quote
from etcdpy.settings.kinds import BOOLEAN, DURATION, NUMBER, SIGNED, TEXT, Kind, Setting

log = logging.getLogger("etcdpy.etcdmain")


def parse_v2_phase(text: str) -> str:
    """Read how far the v2 API is on its way out.  Raises: ValueError in etcd's words."""
    if text not in (
        "not-yet",
        "write-only",
        "write-only-skip-check",
        "write-only-drop-data",
        "gone",
    ):
        raise ValueError(f"invalid value {go_quote(text)}")
    return text


V2_PHASE = Kind("one of its phases", "string", parse_v2_phase)

#: Of a million.
_TRACES_MAX = 1_000_000
_NO_FILE = "there is no database file"
_NO_TRACES = "requests are not traced"

_FLAGS: dict[str, tuple[Kind[object], str]] = {
    "backend-batch-interval": (DURATION, _NO_FILE),
    "backend-batch-limit": (SIGNED, _NO_FILE),
    "backend-bbolt-freelist-type": (TEXT, _NO_FILE),
    "enable-pprof": (BOOLEAN, "it profiles programs that are written in Go"),
    "experimental-backend-bbolt-freelist-type": (TEXT, _NO_FILE),
    "experimental-bootstrap-defrag-threshold-megabytes": (NUMBER, _NO_FILE),
    "experimental-distributed-tracing-address": (TEXT, _NO_TRACES),
    "experimental-distributed-tracing-instance-id": (TEXT, _NO_TRACES),
    "experimental-distributed-tracing-sampling-rate": (SIGNED, _NO_TRACES),
    "experimental-distributed-tracing-service-name": (TEXT, _NO_TRACES),
    "experimental-downgrade-check-time": (DURATION, "a cluster is never downgraded"),
    "experimental-enable-distributed-tracing": (BOOLEAN, _NO_TRACES),
    "experimental-enable-v2v3": (TEXT, "v2's keys are in a tree of their own"),
    "experimental-memory-mlock": (
        BOOLEAN,
        f"{_NO_FILE}; MemorySwapMax=0 in the unit keeps a process in memory",
    ),
    "experimental-stop-grpc-service-on-defrag": (BOOLEAN, "defragmentation blocks no request"),
    "experimental-txn-mode-write-with-shared-buffer": (BOOLEAN, _NO_FILE),
    "log-output": (TEXT, "use --log-outputs"),
    "v2-deprecation": (V2_PHASE, "the v2 API stays; --enable-v2=false turns it off"),
}

#: By flag: its kind refuses nonsense as etcd does, its help says why it does nothing.
WITHOUT_EFFECT = {
    flag: Setting(None, reason, kind, flag=flag, yaml=flag)
    for flag, (kind, reason) in _FLAGS.items()
}


def check_unused(values: Mapping[str, object]) -> None:
    """Refuse what etcd refuses of `values`, by flag, of those that were given.

    Raises: ConfigError in its words, though nothing else of these values is ever used.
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
    """Say why a flag does nothing; `name` is as it was written."""
    log.warning('"%s" has no effect: %s', name, WITHOUT_EFFECT[flag].help)


#: Flags of etcd 2 and 0.4 that etcd 3 does not know, and what took their place, if anything did.
SUCCESSORS: dict[str, str] = {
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


def explain_old(flag: str) -> str:
    """Return what took the place of a flag that only etcd 2 and older know; nothing for others."""
    if flag not in SUCCESSORS:
        return ""
    successor = SUCCESSORS[flag]
    return f"it is of etcd 2 and older: {f'use {successor}' if successor else 'leave it out'}"

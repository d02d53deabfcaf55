"""Validates `--tls-min-version` and `--tls-max-version`, for members and gRPC proxies alike."""

from collections.abc import Sequence
from typing import Final

from etcdpy.base.errors import ConfigError
from etcdpy.base.go.gotext import go_quote

TLS_VERSIONS: Final = ("TLS1.2", "TLS1.3")


def check_tls_version(version: str, prefix: str = "") -> None:
    """Raise ConfigError, whose text begins with `prefix`, unless `version` is empty or known."""
    if version and version not in TLS_VERSIONS:
        raise ConfigError(
            f"{prefix}unexpected TLS version {go_quote(version)}"
            f" (must be one of: {', '.join(TLS_VERSIONS)})"
        )


def check_tls_range(lowest: str, highest: str, cipher_suites: Sequence[str]) -> None:
    """Raise ConfigError if the range is empty, or if cipher suites are set for TLS 1.3 only."""
    if highest and lowest > highest:
        raise ConfigError(f"min version ({lowest}) is greater than max version ({highest})")
    if lowest == TLS_VERSIONS[-1] and cipher_suites:
        raise ConfigError("cipher suites cannot be configured when only TLS1.3 is enabled")

"""Each flag that etcd 3.5 added either takes effect or logs one warning.

The list has the flags that etcd 3.5.16 accepts and 3.4.23 does not.
"""

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.server.settings import sources
from etcdpy.server.settings.config import Config

HTTP = "http://127.0.0.1:1"
WITH_EFFECT: list[tuple[str, str, dict[str, object]]] = [
    ("client-cert-file", "c", {"client_cert_file": "c"}),
    ("client-key-file", "c", {"client_key_file": "c"}),
    ("experimental-snapshot-catchup-entries", "7", {"catch_up_count": 7}),
    ("enable-log-rotation", "true", {"enable_log_rotation": True}),
    ("log-rotation-config-json", "{}", {"log_rotation_config_json": "{}"}),
    ("listen-client-http-urls", HTTP, {"listen_client_http_urls": (HTTP,)}),
    ("peer-client-cert-file", "c", {"peer_client_cert_file": "c"}),
    ("peer-client-key-file", "c", {"peer_client_key_file": "c"}),
    ("raft-read-timeout", "7s", {"raft_read_timeout": "7s"}),
    ("raft-write-timeout", "7s", {"raft_write_timeout": "7s"}),
    ("self-signed-cert-validity", "2", {"self_signed_cert_validity": 2}),
    ("socket-reuse-address", "true", {"socket_reuse_address": True}),
    ("socket-reuse-port", "true", {"socket_reuse_port": True}),
    *(
        (flag, value, {flag.replace("-", "_"): read})
        for flag, value, read in (
            ("experimental-compact-hash-check-enabled", "true", True),
            ("experimental-compact-hash-check-time", "5s", "5s"),
            ("experimental-compaction-sleep-interval", "10ms", "10ms"),
            ("experimental-corrupt-check-time", "5s", "5s"),
            ("experimental-initial-corrupt-check", "true", True),
        )
    ),
    (
        "experimental-warning-apply-duration",
        "1s",
        {"experimental_warning_apply_duration": "1s"},
    ),
    ("tls-max-version", "TLS1.3", {"tls_max_version": "TLS1.3"}),
    ("tls-min-version", "TLS1.3", {"tls_min_version": "TLS1.3"}),
]
WITHOUT = {
    "backend-bbolt-freelist-type": "map",
    "experimental-bootstrap-defrag-threshold-megabytes": "5",
    "experimental-distributed-tracing-address": "localhost:4317",
    "experimental-distributed-tracing-instance-id": "a",
    "experimental-distributed-tracing-sampling-rate": "5",
    "experimental-distributed-tracing-service-name": "etcd",
    "experimental-downgrade-check-time": "5s",
    "experimental-enable-distributed-tracing": "true",
    "experimental-memory-mlock": "true",
    "experimental-stop-grpc-service-on-defrag": "true",
    "experimental-txn-mode-write-with-shared-buffer": "true",
    "v2-deprecation": "not-yet",
}


def read(*arguments: str) -> dict[str, object]:
    return sources.values_of_command_line(sources.read_command_line(arguments))


@pytest.mark.parametrize(("flag", "text", "expected"), WITH_EFFECT)
def test_a_supported_flag_takes_effect(
    flag: str, text: str, expected: dict[str, object], caplog: pytest.LogCaptureFixture
) -> None:
    assert read(f"-{flag}={text}") == expected
    Config(**expected)
    assert not caplog.messages


@pytest.mark.parametrize(("flag", "text"), WITHOUT.items())
def test_an_unsupported_flag_is_accepted_with_one_warning(
    flag: str, text: str, caplog: pytest.LogCaptureFixture
) -> None:
    assert read(f"--{flag}={text}") == {}
    (logged,) = caplog.messages
    assert logged.startswith(f'"--{flag}" has no effect: ')


@pytest.mark.parametrize(
    ("message", "reason"),
    [
        (["--v2-deprecation=x"], 'invalid value "x" for flag -v2-deprecation: invalid value "x"'),
        (
            [
                "--experimental-enable-distributed-tracing",
                "--experimental-distributed-tracing-sampling-rate=1000001",
            ],
            "distributed tracing configurition is not valid:"
            " (tracing sampling rate must be less than 1000000)",
        ),
    ],
)
def test_invalid_values_are_rejected_with_etcds_message(message: list[str], reason: str) -> None:
    with pytest.raises(ConfigError) as rejected:
        read(*message)
    assert str(rejected.value) == reason


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        (
            {"experimental_compact_hash_check_time": "0s"},
            "--experimental-compact-hash-check-time must be >0 (set to 0s)",
        ),
        (
            {"tls_min_version": "TLS1.1"},
            'unexpected TLS version "TLS1.1" (must be one of: TLS1.2, TLS1.3)',
        ),
        (
            {"tls_min_version": "TLS1.3", "tls_max_version": "TLS1.2"},
            "min version (TLS1.3) is greater than max version (TLS1.2)",
        ),
        (
            {"tls_min_version": "TLS1.3", "cipher_suites": ("A",)},
            "cipher suites cannot be configured when only TLS1.3 is enabled",
        ),
        (
            {"listen_client_http_urls": ("http://a.com:1",)},
            "expected IP in URL for binding (http://a.com:1)",
        ),
    ],
)
def test_contradictions_are_rejected_with_etcds_message(
    values: dict[str, object], reason: str
) -> None:
    with pytest.raises(ConfigError) as rejected:
        Config(**values)
    assert str(rejected.value) == reason


@pytest.mark.parametrize(
    ("read_timeout", "write_timeout", "read_timeout_s"),
    [("1s", "2s", 5.0), ("7s", "5s", 7.0), ("5s", "1m", 60.0)],
)
def test_the_peer_idle_timeout_is_the_longer_raft_timeout_and_at_least_etcds(
    read_timeout: str, write_timeout: str, read_timeout_s: float
) -> None:
    config = Config(raft_read_timeout=read_timeout, raft_write_timeout=write_timeout)
    assert config.peer_idle_timeout_s == read_timeout_s


OLD = {
    "addr": "use --advertise-client-urls",
    "bind-addr": "use --listen-client-urls",
    "peers": "use --initial-cluster",
    "peer-addr": "use --initial-advertise-peer-urls",
    "peer-bind-addr": "use --listen-peer-urls",
    "experimental-v3demo": "leave it out",
}


@pytest.mark.parametrize(("flag", "advice"), OLD.items())
def test_a_flag_of_etcd_2_is_rejected_and_its_replacement_named(
    flag: str, advice: str, caplog: pytest.LogCaptureFixture
) -> None:
    with pytest.raises(sources.UsageError) as rejected:
        read(f"-{flag}", "x")
    first, second = str(rejected.value).splitlines()
    assert first == f"flag provided but not defined: -{flag}"
    assert second == f"-{flag}: etcd 3 removed this flag: {advice}"
    env = f"ETCD_{flag.upper().replace('-', '_')}"
    sources.read_environment(sources.CommandLine(), {env: "x"})
    assert caplog.messages[-1].endswith(f"{env}=x; etcd 3 removed this flag: {advice}")


@pytest.mark.parametrize(
    ("values", "seconds"),
    [
        ({}, 0),
        ({"experimental_corrupt_check_time": "5s"}, 5),
        ({"experimental_compact_hash_check_time": "5s"}, 0),
        ({"experimental_compact_hash_check_enabled": True}, 60),
        (
            {
                "experimental_compact_hash_check_enabled": True,
                "experimental_corrupt_check_time": "5m",
            },
            60,
        ),
    ],
)
def test_either_flag_sets_the_corruption_check_interval(
    values: dict[str, object], seconds: float
) -> None:
    assert Config(**values).corruption_check_s == seconds


def test_the_v2_deprecation_phase_of_3_5_32_is_accepted() -> None:
    assert read("--v2-deprecation=write-only-skip-check") == {}

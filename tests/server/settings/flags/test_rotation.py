"""The JSON value of the log rotation flag, and the values that etcd 3.5.16 rejects."""

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.server.settings.config import Config
from etcdpy.server.settings.flags.rotation import DEFAULT_ROTATION, LogRotation, parse_rotation


def test_the_default_is_etcds() -> None:
    assert parse_rotation(DEFAULT_ROTATION) == LogRotation() == parse_rotation("{}")
    assert LogRotation().size_bytes_max == 100 * 1024 * 1024


def test_days_and_megabytes_are_understood() -> None:
    text = '{"maxsize": 2, "maxage": 3, "maxbackups": 4, "localtime": true, "compress": true}'
    assert parse_rotation(text) == LogRotation(2 * 1024 * 1024, 3 * 86400, 4, True, True)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("x", "improperly formatted log rotation config: "),
        ("[]", "invalid log rotation config: "),
        (
            '{"maxsize": "1"}',
            "invalid log rotation config: json: cannot unmarshal string into Go struct field"
            " logRotationConfig.Logger.maxsize of type int",
        ),
        ('{"maxsize": true}', "invalid log rotation config: json: cannot unmarshal bool"),
        ('{"compress": 1}', "invalid log rotation config: json: cannot unmarshal number"),
    ],
)
def test_an_invalid_rotation_config_is_rejected(text: str, reason: str) -> None:
    with pytest.raises(ConfigError) as rejected:
        parse_rotation(text)
    assert str(rejected.value).startswith(reason)


@pytest.mark.parametrize(
    ("outputs", "logger"),
    [
        (("default",), "capnslog"),
        (("stdout",), "capnslog"),
        (("/var/log/etcd.log",), "zap"),
        (("stderr", "a.log"), "zap"),
        (("systemd/journal",), "zap"),
    ],
)
def test_outputs_that_the_text_format_does_not_support_select_json(
    outputs: tuple[str, ...], logger: str
) -> None:
    assert Config(log_outputs=outputs).logger == logger
    assert Config(log_outputs=outputs, logger="capnslog").logger == "capnslog"

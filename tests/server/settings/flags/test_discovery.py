"""The flags of v3 discovery: their three sources, their conflicts, and the password's secrecy."""

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.server.settings.config import Config
from etcdpy.server.settings.definitions import flag_to_env
from etcdpy.server.settings.flags.discovery import redact_command_line
from tests.server.settings.reading import from_file, from_flags

FLAGS = {
    "discovery-token": "t",
    "discovery-endpoints": "a:1,b:2",
    "discovery-dial-timeout": "1s",
    "discovery-request-timeout": "2s",
    "discovery-keepalive-time": "3s",
    "discovery-keepalive-timeout": "4s",
    "discovery-cert": "c",
    "discovery-key": "k",
    "discovery-cacert": "ca",
    "discovery-insecure-transport": "false",
    "discovery-insecure-skip-tls-verify": "true",
    "discovery-user": "u",
    "discovery-password": "'hunter2'",
}
FILE = """
discovery-config:
  token: t
  client:
    endpoints: ["a:1", "b:2"]
    dial-timeout: 1s
    request-timeout: 2s
    keepalive-time: 3s
    keepalive-timeout: 4s
    secure:
      {cert: c, key: k, cacert: ca, insecure-transport: false, insecure-skip-tls-verify: true}
    auth: {username: u, password: "'hunter2'"}
"""
BOTH = "--discovery-token=t --discovery-endpoints=a:1"


def test_flags_variables_and_the_file_agree_and_the_password_is_not_logged(tmp_path, caplog):
    caplog.set_level("INFO", "etcdpy.pkg.flags")
    values = from_flags(*(f"--{flag}={value}" for flag, value in FLAGS.items()))
    assert len(values) == len(FLAGS)
    assert from_flags(**{flag_to_env(flag): value for flag, value in FLAGS.items()}) == values
    assert from_file(tmp_path, FILE) == values
    assert Config(**values).initial_cluster == ""
    assert "ETCD_DISCOVERY_PASSWORD=" in caplog.text
    assert "hunter2" not in caplog.text


@pytest.mark.parametrize(
    ("flags", "reason"),
    [
        ("--discovery-token=t", "both --discovery-token and --discovery-endpoints must be set"),
        ("--discovery-endpoints=a:1", "both --discovery-token and --discovery-endpoints must be"),
        (f"{BOTH} --initial-cluster=a=http://a:1", "multiple discovery or bootstrap flags"),
        (f"{BOTH} --discovery-srv=ex.test", "multiple discovery or bootstrap flags"),
        (f"{BOTH} --discovery=http://a:1/t", "multiple discovery or bootstrap flags"),
        (f"{BOTH} --proxy=on", "--proxy cannot use --discovery-token"),
        (f"{BOTH} --discovery-password=p", "--discovery-password requires --discovery-user"),
    ],
)
def test_conflicting_flags_are_rejected(flags, reason):
    with pytest.raises(ConfigError, match=reason) as raised:
        Config(**from_flags(*flags.split()))
    assert raised.value.exit_code == 1


def test_a_nested_section_that_is_not_a_map_is_rejected_with_its_line(tmp_path):
    with pytest.raises(ConfigError, match=r"line 2: discovery-config\.client must be a map"):
        from_file(tmp_path, "discovery-config:\n  client: x")


def test_the_command_line_is_shown_without_passwords():
    arguments = [
        "etcd",
        "-discovery-password",
        "p",
        "--discovery-user=u:p",
        "--name=a=b",
        "--debug",
    ]
    hidden = ["etcd", "-discovery-password", "********", "--discovery-user=********"]
    assert redact_command_line(arguments) == [*hidden, "--name=a=b", "--debug"]

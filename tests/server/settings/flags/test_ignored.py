"""Flags without an effect are still validated. The conformance tests compare the messages."""

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.server.settings import yaml_file


def test_a_config_file_is_validated_like_flags(tmp_path: pytest.TempPathFactory) -> None:
    path = f"{tmp_path}/etcd.yml"
    with open(path, "w") as file:
        file.write(
            "experimental-enable-distributed-tracing: true\n"
            "experimental-distributed-tracing-sampling-rate: -1"
        )
    with pytest.raises(ConfigError):
        yaml_file.values_of_file(path)

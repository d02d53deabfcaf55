"""What etcd refuses of flags that do nothing here; the words are compared with it live."""

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.server.settings import yaml_file


def test_a_file_is_judged_like_flags(tmp_path: pytest.TempPathFactory) -> None:
    path = f"{tmp_path}/etcd.yml"
    with open(path, "w") as file:
        file.write(
            "experimental-enable-distributed-tracing: true\n"
            "experimental-distributed-tracing-sampling-rate: -1"
        )
    with pytest.raises(ConfigError):
        yaml_file.values_of_file(path)

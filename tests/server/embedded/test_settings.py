"""Keyword arguments accept what the flags accept, and natural Python values."""

from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from etcdpy import Cluster, ConfigError, Server
from etcdpy.server.embedded.settings import parse_settings


@pytest.mark.parametrize(
    ("name", "value", "text"),
    [
        ("snapshot_count", 5, "5"),
        ("quota_backend_bytes", 1e9, "1000000000"),
        ("auto_compaction_retention", 2, "2"),
        ("enable_v2", False, "false"),
        ("heartbeat_interval", timedelta(seconds=0.05), "50"),
        ("auth_token_ttl", timedelta(minutes=1), "60"),
        ("watch_progress_notify_interval", 1.5, "1.500000000s"),
        ("auto_compaction_retention", timedelta(hours=1), "3600.000000s"),
        ("cert_file", Path("a.pem"), str(Path.cwd() / "a.pem")),
        ("listen_client_urls", ["http://[::1]:1", "http://a:2"], "http://a:2,http://[::1]:1"),
        ("initial_cluster", {"a": "x", "b": ["y", "z"]}, "a=x,b=y,b=z"),
        ("feature_gates", {"InitialCorruptCheck": True}, "InitialCorruptCheck=true"),
    ],
)
def test_a_python_value_means_the_same_as_its_text(name: str, value: object, text: str) -> None:
    assert parse_settings({name: value}) == parse_settings({name: text}) != {}


def test_none_selects_the_default() -> None:
    assert parse_settings({"snapshot_count": None}) == {}


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"snapshot_cout": 1}, "did you mean 'snapshot_count'"),
        ({"xyzzy": 1}, "etcdpy --help"),
        ({"snapshot_count": -1}, "invalid value -1 for snapshot_count"),
        ({"snapshot_count": True}, "wrong type"),
        ({"snapshot_count": timedelta(1)}, "wrong type"),
        ({"enable_v2": 1}, "wrong type"),
        ({"snapshot_count": {}}, "wrong type"),
        ({"snapshot_count": ["1"]}, "wrong type"),
        ({"snapshot_count": Path("1")}, "wrong type"),
        ({"snapshot_count": 1.5}, "invalid value 1.5"),
        ({"name": 5}, "wrong type"),
        ({"name": ["a"]}, "wrong type"),
        ({"name": "a,b"}, "name cannot contain"),
        ({"name": "a=b"}, "name cannot contain"),
        ({"wal_dir": "wal"}, "wal_dir needs data_dir"),
        ({"port": 2379}, "listen_client_urls="),
        ({"cors": [1]}, "must be strings"),
        ({"data_dir": 3}, "wrong type"),
        ({"data_dir": ""}, "data_dir is empty"),
        ({"data_dir": "a\0"}, "null"),
        ({"proxy": "on"}, "etcdpy command"),
        ({"log_outputs": "stdout"}, "logging module"),
        ({"config_file": "a.yml"}, "keyword arguments"),
        ({"heartbeat_interval": 900}, "election-timeout"),
        ({"advertise_client_urls": "http://a:1"}, "needs listen_client_urls"),
    ],
)
def test_the_constructor_rejects_invalid_settings(settings: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        Server(**settings)


@pytest.mark.parametrize("settings", [{"size": 0}, {"name": "a"}, {"listen_peer_urls": "x"}])
def test_a_cluster_rejects_settings_of_single_members(settings: dict[str, Any]) -> None:
    with pytest.raises(ConfigError, match=next(iter(settings))):
        Cluster(**settings)


def test_the_public_attributes_are_deliberate() -> None:
    shared = {"start", "stop", "join", "astart", "astop", "ajoin"}
    own = {"client_url", "peer_url", "data_dir", "name"}
    assert {name for name in dir(Server()) if name[0] != "_"} == shared | own
    own = {"servers", "client_urls"}
    assert {name for name in dir(Cluster()) if name[0] != "_"} == shared | own

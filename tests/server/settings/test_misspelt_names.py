"""The member exits if an unknown name is evidently a setting that is not given otherwise, and its
value would change that setting.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.cli.init import shared_settings
from etcdpy.cli.serve.remedies import find_remedy
from etcdpy.server.settings import ignored_settings, sources, typos, yaml_file
from etcdpy.server.settings.config import FIELDS
from etcdpy.server.settings.definitions import flag_to_env
from etcdpy.server.settings.flags.ignored import REMOVED_FLAGS
from etcdpy.server.settings.renamed import NEW_NAMES
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member
from tests.server.settings.mistakes import VALUES, as_yaml, changing_value, misspell
from tests.server.settings.reading import from_file, from_flags

_FIELD_NAMES = {row.name for row in FIELDS}
SETTINGS = [
    row
    for row in (*FIELDS, *NEW_NAMES.values(), typos.PASSWORD, typos.CONFIG_FILE)
    if row.name in _FIELD_NAMES
]
#: A script may keep a client's certificate in a variable like these, so those only get a warning.
LIKE_CLIENT_FILES = ("cert-file", "key-file", "client-cert-file", "client-key-file")


@pytest.fixture(autouse=True)
def _in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def check(*flags: str, **environ: str) -> None:
    values = sources.add_root_password(from_flags(*flags, **environ), environ)
    ignored_settings.check(ignored_settings.find_in_variables(environ, "", values), values)


def error_of(function, *arguments, **keywords):
    with pytest.raises(ConfigError) as caught:
        function(*arguments, **keywords)
    return str(caught.value)


def check_flag(row, value):
    for name in misspell(row.flag) if row is not typos.PASSWORD else ():
        error = error_of(from_flags, f"--{name}={value}")
        assert find_remedy(error) == f"did you mean --{row.flag}?", name


def check_variable(row, value):
    right = flag_to_env(row.flag)
    prefixes = [right.lower(), right.replace("ETCD", "ECTD"), right.replace("ETCD", "ETCDPY")]
    for name in [*map(flag_to_env, misspell(row.flag)), *prefixes]:
        if row.flag in LIKE_CLIENT_FILES:
            check(**{name: value})
            continue
        assert f"rename it to {right}" in error_of(check, **{name: value}), name
        assert right in error_of(shared_settings.validate, {name: value}, "cluster.env", [])
        check(**{name: ""})


def check_key(row, value):
    if row is typos.CONFIG_FILE:
        return
    key = row.key or row.flag
    right = "root-password-file" if row is typos.PASSWORD else key.rpartition(".")[2]
    misplaced = [row.flag, row.flag.replace("-", "_"), f"--{row.flag}", flag_to_env(row.flag)]
    for name in {*misspell(key), *misplaced} - {row.key}:
        error = error_of(from_file, Path(), as_yaml(name, value))
        assert f'"{name}" is not a setting' in error
        assert f'"{right}"' in error.partition(";")[2], name


@pytest.mark.slow
@pytest.mark.parametrize("check_source", [check_flag, check_variable, check_key])
def test_every_misspelt_setting_stops_the_start_with_its_right_name(check_source):
    for row in SETTINGS:
        check_source(row, changing_value(row))


@pytest.mark.slow
def test_no_misspelling_stops_the_start_if_the_setting_is_given_or_would_not_change():
    for row in FIELDS:
        if row.flag in ("feature-gates", "cluster-size"):  # these depend on other settings
            continue
        value = changing_value(row)
        name = flag_to_env(misspell(row.flag)[0])
        check(f"--{row.flag}={value}", **{name: value})
        if isinstance(row.default, bool | int | str):
            check(**{name: str(row.default)})


@pytest.mark.parametrize(
    "text",
    [
        "data_dir: a\ndata-dir: b",
        "root-password: secret\nroot-password-file: pw",
        "client-cert-auth: false\nsnapshot_count: 100000\ndata_dir: ''",
        "log_output: stderr\nca-file: ca.pem\nconfig-file: etcd.yml\npatroni: {name: a}",
    ],
)
def test_a_key_that_would_change_nothing_is_ignored(tmp_path, text):
    assert from_file(tmp_path, text) in ({}, {"data_dir": "b"}, {"root_password_file": "pw"})


def test_a_password_in_the_file_stops_the_start_unless_its_variable_is_set(tmp_path):
    error = error_of(from_file, tmp_path, "root-password: hunter2")
    assert "hunter2" not in error
    assert yaml_file.values_of_file("etcd.yml", has_password=True) == {}


def test_the_remedy_for_a_data_directory_does_not_lead_to_an_empty_one(tmp_path):
    """The member may have ignored the key for years, or its data may be where the key says."""
    assert error_of(from_file, tmp_path, "data_dir: new").endswith('"data-dir" as a top-level key')
    with Member(Kind.ETCDPY, tmp_path) as member:
        assert member.start().request("PUT", "/v2/keys/a?value=1").status == 201
        member.stop()
        Path(member.data_dir).rename("default.etcd")
    for error in (
        error_of(from_file, tmp_path, "data_dir: new"),
        error_of(from_file, tmp_path, "wal_dir: new"),
        error_of(from_file, tmp_path, "nmae: new"),
        error_of(check, ETCD_DATADIR="new"),
        error_of(check, ETCD_CONFIG_FLIE="etcd.yml"),
    ):
        assert f"has its data in {tmp_path}/default.etcd, so " in error
        assert "first move the data" in error


@pytest.mark.slow
@pytest.mark.parametrize("has_file", [False, True])
def test_the_member_stops_and_hides_the_value(has_file: bool, tmp_path: Path) -> None:
    # This second mistake is found later, and ends a member that has overlooked the first.
    (tmp_path / "etcd.yml").write_text("heartbeat-interval: 900\n")
    flag = "--config-file=etcd.yml" if has_file else "--heartbeat-interval=900"
    done = subprocess.run(
        [sys.executable, "-m", "etcdpy", flag],
        env=os.environ | {"ETCD_ROOT_PASWORD": "hunter2"},
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    assert done.returncode == 1
    assert "rename it to ETCD_ROOT_PASSWORD, or unset it" in done.stderr
    assert "hunter2" not in done.stderr


@pytest.mark.parametrize(
    ("name", "value", "meant"),
    [
        ("ETCD_ROOT_PASWORD_FILE", "pw", "ETCD_ROOT_PASSWORD_FILE"),
        ("ETCD_ROOT_PASSWD", "pw", "ETCD_ROOT_PASSWORD"),
        ("ETCD_root_password", "pw", "ETCD_ROOT_PASSWORD"),
        ("ETCD_CLIENT_CERT_AUHT", "true", "ETCD_CLIENT_CERT_AUTH"),
        ("ETCD_CLIENT_CERTS_AUTH", "yes", "ETCD_CLIENT_CERT_AUTH"),
        ("ETCD_PEER_CLR_FILE", "crl.pem", "ETCD_PEER_CRL_FILE"),
        ("ETCD_PEER_TRUSTED_CAFILE", "ca.pem", "ETCD_PEER_TRUSTED_CA_FILE"),
    ],
)
def test_the_error_names_the_right_variable(name: str, value: str, meant: str) -> None:
    with pytest.raises(ConfigError, match=f"{name} .* rename it to {meant},"):
        check(**{name: value})


def test_a_protection_that_is_on_or_not_asked_for_stops_nothing() -> None:
    check("--root-password-file=pw", ETCD_ROOT_PASWORD="pw")
    check(ETCD_ROOT_PASSWORD="pw", ETCD_ROOT_PASWORD_FILE="pw")
    check("--client-cert-auth", ETCD_CLIENT_CERT_AUHT="true")
    check(ETCD_CLIENT_CERT_AUHT="false", ETCD_ROOT_PASWORD="")


_SERVICE_SUFFIXES = ("SERVICE_HOST", "SERVICE_PORT", "SERVICE_PORT_CLIENT", "PORT", "PORT_2379_TCP")
_OTHER_PROGRAMS = {
    "Kubernetes": [
        f"ETCD_{service}{suffix}"
        for service in ("", "CLIENT_", "PEER_", "HEADLESS_", "METRICS_", "PROXY_", "DISCOVERY_")
        for suffix in _SERVICE_SUFFIXES
    ],
    "Bitnami": [
        *("ETCD_ON_K8S", "ETCD_CLUSTER_DOMAIN", "ETCD_START_FROM_SNAPSHOT", "ETCD_DAEMON_USER"),
        *("ETCD_DISASTER_RECOVERY", "ETCD_CONF_FILE", "ETCD_NEW_MEMBERS_ENV_FILE"),
        *("ETCD_TRUSTED_CA_FILE_FILE", "ETCD_CLIENT_CERT_AUTH_FILE", "ETCD_DISABLE_PRESTOP"),
        *("ETCD_BASE_DIR", "ETCD_VOLUME_DIR", "ETCD_BIN_DIR", "ETCD_CONF_DIR", "ETCD_TMP_DIR"),
        *("ETCD_SNAPSHOTS_DIR", "ETCD_SNAPSHOT_HISTORY_LIMIT", "ETCD_INIT_SNAPSHOTS_DIR"),
        *("ETCD_INIT_SNAPSHOT_FILENAME", "ETCD_DEFAULT_CONF_DIR", "ETCD_DAEMON_GROUP"),
        *("ETCD_NAME_FILE", "ETCD_CERT_FILE_FILE", "ETCD_AUTO_TLS_FILE", "ETCD_LOG_LEVEL_FILE"),
    ],
    "scripts": ["ETCD_CA_FILE", "ETCD_PEER_CA_FILE", "ETCD_CLIENT_CA_FILE", "ETCD_PASSWORD"],
    "scripts for several members": ["ETCD_NAME2", "ETCD_DATA_DIR_1", "ETCD1_NAME"],
    "clients": ["ETCD_CERTFILE", "ETCD_KEYFILE", "ETCD_ENDPOINTS", "ETCDCTL_DEBUG"],
    "other versions of etcd": [
        *map(flag_to_env, REMOVED_FLAGS),
        *("ETCD_EXPERIMENTAL_MAX_LEARNERS", "ETCD_UNSUPPORTED_ARCH", "ETCD_ENABLE_V3"),
    ],
}


@pytest.mark.slow
@pytest.mark.parametrize("program", _OTHER_PROGRAMS)
def test_the_variables_of_other_programs_stop_nothing(program: str) -> None:
    for value in VALUES:
        check(**dict.fromkeys(_OTHER_PROGRAMS[program], value))


def test_the_path_of_a_certificate_is_no_misspelt_switch() -> None:
    check(ETCD_CLIENT_CERT_PATH="/etc/client.pem", ETCD_CLIENT_CRT_FILE="/etc/client.pem")


@pytest.mark.parametrize("side", ["CLIENT", "PEER"])
@pytest.mark.parametrize("word", ["CSR", "URL"])
def test_another_abbreviation_is_no_misspelt_crl(side: str, word: str) -> None:
    check(**{f"ETCD_{side}_{word}_FILE": "/etc/etcd/file"})

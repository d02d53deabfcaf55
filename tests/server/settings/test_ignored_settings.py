"""The member exits if a setting is given and would change the member, but is ignored."""

from pathlib import Path
from typing import NamedTuple

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.cli import main
from etcdpy.cli.serve.remedies import find_remedy
from etcdpy.server.settings import sources, typos
from etcdpy.server.settings.config import FIELDS
from etcdpy.server.settings.definitions import flag_to_env
from etcdpy.server.settings.ignored_settings import IgnoredSettingError
from tests.server.settings.mistakes import as_yaml, changing_value, misspell

#: Every protection, and every setting that etcd lacks.
WANTED = [row for row in FIELDS if row.is_own or typos.is_protection(row)]
#: A member on which each of those can have an effect.
BASE = {
    "listen-client-urls": "https://127.0.0.1:1",
    "advertise-client-urls": "https://127.0.0.1:1",
    "listen-peer-urls": "https://127.0.0.1:2",
    "join": "https://127.0.0.1:2",
    "backup-url": "backups",
}

pytestmark = pytest.mark.usefixtures("restored_logging")


@pytest.fixture(autouse=True)
def _in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


class Start(NamedTuple):
    """What a member is started with. With a `file`, it also gets --config-file."""

    flags: tuple[str, ...] = ()
    variables: dict[str, str] | None = None
    file: str | None = None

    def read(self):
        """Return the settings that the command would start the member with."""
        path = ""
        if self.file is not None:
            path = "etcd.yml"
            Path(path).write_text(self.file)
        line = sources.read_command_line(self.flags)
        return main._read_values(path, line, self.variables or {}, is_offline=False)

    def error(self):
        with pytest.raises(IgnoredSettingError) as caught:
            self.read()
        return str(caught.value)


def lines_of(settings):
    """Return a YAML file with these values, by key."""
    return "".join(f"{as_yaml(key, value)[1:-1]}\n" for key, value in settings.items())


def ignored_ways(row, value, proper):
    """Yield the name and the start for each way to lose a setting beside the `proper` ones."""
    keys = {known.flag: known.key for known in FIELDS}
    flags = tuple(f"--{flag}={text}" for flag, text in proper.items())
    file = lines_of({keys[flag]: text for flag, text in proper.items()})
    variable = flag_to_env(row.flag)
    yield f"--{row.flag}", Start((f"--{row.flag}={value}",), file=file)
    yield variable, Start(variables={variable: value}, file=file)
    default = lines_of({row.key: main.show_default(row)})  # as in a copy of config.example.yml
    yield variable, Start(variables={variable: value}, file=default + file)
    yield f'"{row.key}"', Start(file=lines_of({row.key: value}) + default + file)
    yield f'"{row.key}"', Start(file=f"{file}---\n{lines_of({row.key: value})}")
    yield f'"{row.key}"', Start(file=f"{file}---\n---\n{lines_of({row.key: value})}")

    wrong_variables = [flag_to_env(misspell(row.flag)[0])]
    wrong_keys = [misspell(row.key)[0], variable]
    if row.former_flag:
        wrong_variables.append(flag_to_env(row.former_flag))
        wrong_keys.append(former_key(row))
    for name in wrong_variables:
        yield name, Start(flags, {name: value})
        yield name, Start(variables={name: value}, file=file)
    for key in wrong_keys:
        yield f'"{key}"', Start(file=file + lines_of({key: value}))
        yield f'"{key}"', Start(file=f"{file}---\n{lines_of({key: value})}")


def former_key(row):
    outer, dot, _ = row.key.rpartition(".")
    return outer + dot + row.former_flag.removeprefix("peer-")


@pytest.mark.slow
def test_every_protection_and_own_setting_stops_the_start_in_each_way_that_is_ignored():
    assert {"backup-key-file", "peer-trusted-ca-file"} <= {row.flag for row in WANTED}
    for row in WANTED:
        others = {flag: text for flag, text in BASE.items() if flag != row.flag}
        for name, start in ignored_ways(row, changing_value(row), others):
            problem, _, remedy = start.error().partition("; ")
            assert f"{name} " in problem, start
            right_names = (
                flag_to_env(row.flag),
                f'"{row.key.rpartition(".")[2]}"',
                "`---`",
                "remove line",
            )
            assert any(right in remedy for right in right_names), start


@pytest.mark.slow
def test_an_ignored_setting_that_is_also_given_properly_stops_nothing():
    for row in WANTED:
        value = changing_value(row)
        for _, start in ignored_ways(row, value, BASE | {row.flag: value}):
            assert start.read()[row.name] == row.parse(value), start


@pytest.mark.slow
def test_an_ignored_setting_with_its_default_value_stops_nothing():
    for row in WANTED:
        others = {flag: text for flag, text in BASE.items() if flag != row.flag}
        for _, start in ignored_ways(row, main.show_default(row), others):
            if start.flags != ("--root-password-file=",):  # an unset shell variable
                assert start.read().get(row.name, row.default) == row.default, start


def test_etcds_other_settings_beside_a_file_are_ignored_as_in_etcd():
    for row in FIELDS:
        if row in WANTED:
            continue
        value = changing_value(row)
        names = (flag_to_env(row.flag), flag_to_env(misspell(row.flag)[0]))
        start = Start((f"--{row.flag}={value}",), dict.fromkeys(names, value), file="")
        assert start.read() == {}, start
    assert Start(variables={"ETCD_CONFIG_FLIE": "a"}, file="").read() == {}


@pytest.mark.parametrize(
    ("variable", "file"),
    [
        ("ETCD_CLIENT_CERT_AUTH=enabled", ""),
        ("ETCD_QUOTA_BYTES=8GB", ""),
        ("ETCD_ROOT_PASWORD=a", ""),
        ("ETCD_BACKUP_URL=backups", "backup-url: ''"),
    ],
)
def test_a_variable_beside_a_file_counts_although_something_else_is_wrong(variable, file):
    name, _, value = variable.partition("=")
    assert Start(variables={name: value}, file=file).error().startswith(name)


def test_the_variables_of_wrapper_scripts_beside_a_file_stop_nothing():
    variables = {"ETCD_CLUSTER_SIZE": "3", "ETCD_BACKUP_RETENTION": "7", "ETCD_CONFIG": "etcd.yml"}
    assert Start(variables=variables, file="").read() == {}


@pytest.mark.parametrize(
    "file", ["enable-v2: true\n---\nenable-v2: false", "---\n---\nname: a", "{}\n...\n---\nname: a"]
)
def test_any_change_in_a_second_document_stops_the_start(file):
    assert "remove the `---` above it" in Start(file=file).error()


@pytest.mark.parametrize("file", ["---\nname: a\n---\n", "name: a\n---\nkind: Pod\ndata-dir:"])
def test_a_second_document_without_settings_stops_nothing(file):
    assert Start(file=file).read() == {"name": "a"}


def test_a_second_document_that_is_no_map_is_an_error():
    with pytest.raises(ConfigError, match=r"line 3: .* a space after the colon"):
        Start(file="name: a\n---\nroot-password-file:pw").read()


@pytest.mark.parametrize("name", typos.FORMER_NAMES)
def test_a_former_flag_or_variable_stops_the_start_with_its_new_name(name):
    flag = typos.FORMER_NAMES[name].flag
    base = tuple(f"--{flag}={text}" for flag, text in BASE.items())
    Path("7").touch()
    with pytest.raises(ConfigError) as caught:
        Start((*base, f"--{name}=7")).read()
    assert f"--{flag}" in f"{caught.value} {find_remedy(str(caught.value))}"
    assert f"rename it to {flag_to_env(flag)}" in Start(base, {flag_to_env(name): "7"}).error()


def test_the_remedy_for_config_does_not_lead_away_from_the_data():
    """The member has ignored the file, so its data is in the default directory."""
    Path("default.etcd/member").mkdir(parents=True)
    assert "first move the data" in Start(("--config=etcd.yml",)).error()


def test_config_stops_nothing_beside_config_file_or_as_a_scripts_directory():
    assert Start(("--config=etcd.yml",), file="").read() == {}
    assert Start(variables={"ETCD_CONFIG": "."}).read() == {}


@pytest.mark.parametrize("text", ["disabled", "--name=a --data-dir=b", "endpoints:\n- a"])
def test_another_programs_config_variable_stops_nothing(text):
    assert Start(variables={"ETCD_CONFIG": text}).read() == {}


def test_a_later_line_overrides_a_merged_key_or_one_of_etcds_other_settings():
    merged = (
        "x: &tls {trusted-ca-file: a}\npeer-transport-security: {<<: *tls, trusted-ca-file: ''}"
    )
    assert not Start(file=merged).read().get("peer_trusted_ca_file")
    assert Start(file="snapshot-count: 7\nsnapshot-count:").read() == {}


@pytest.mark.parametrize("flag", ["ca-file", "peer-ca-file"])
def test_a_former_ca_file_stops_nothing_on_a_port_without_tls(flag):
    assert Start(variables={flag_to_env(flag): "ca.pem"}).read() == {}
    assert Start(file=lines_of({former_key(typos.FORMER_NAMES[flag]): "ca.pem"})).read() == {}


def test_the_password_variable_does_not_stand_in_for_an_ignored_password_file() -> None:
    """The file would take precedence, so root would get another password."""
    variables = {"ETCD_ROOT_PASSWORD_FILE": "pw", "ETCD_ROOT_PASSWORD": "other"}
    assert "ETCD_ROOT_PASSWORD_FILE" in Start(variables=variables, file="name: a\n").error()
    assert Start(variables=variables, file="root-password-file: pw\n").read()

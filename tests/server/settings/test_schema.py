"""The generated files are current, and the schema agrees with the member about YAML files."""

import json
import re
from functools import reduce
from pathlib import Path

import pytest
import yaml
from jsonschema import Draft7Validator

from etcdpy.base.errors import ConfigError
from etcdpy.server.settings import yaml_file
from etcdpy.server.settings.config import FIELDS, Config
from etcdpy.server.settings.flags.ignored import NO_EFFECT_FLAGS
from tests.server.settings import etcd_files
from tests.style.files import ROOT, name_of, prose_files
from tools.generate_schema import EXAMPLE, SCHEMA, generate

COMMITTED = json.loads(SCHEMA.read_text())


def problems_of(document: object) -> list[str]:
    errors = Draft7Validator(COMMITTED).iter_errors(document)
    return [f"{error.json_path}: {error.message}" for error in errors]


def nested(key: str, value: object) -> object:
    return reduce(lambda inner, name: {name: inner}, reversed(key.split(".")), value)


def test_the_generated_files_are_current() -> None:
    stale = [name_of(path) for path, text in generate().items() if path.read_text() != text]
    assert not stale, "run `make schema`"


def test_the_schema_and_the_example_are_valid() -> None:
    Draft7Validator.check_schema(COMMITTED)
    assert problems_of(yaml.safe_load(EXAMPLE.read_text())) == []


def test_the_example_gives_the_defaults(caplog: pytest.LogCaptureFixture) -> None:
    assert vars(Config(**yaml_file.values_of_file(str(EXAMPLE)))) == vars(Config())
    assert not caplog.messages


def test_the_example_does_not_override_a_root_password_file_above_it(tmp_path: Path) -> None:
    path = tmp_path / "etcd.yml"
    path.write_text(f"root-password-file: secret\n{EXAMPLE.read_text()}")
    assert yaml_file.values_of_file(str(path))["root_password_file"] == "secret"


def test_the_configurations_in_the_manual_and_the_deployments_are_valid() -> None:
    texts = [
        (path, block)
        for path in prose_files()
        for block in re.findall(r"```ya?ml\n(.*?)```", path.read_text(), re.DOTALL)
    ]
    for folder in ("deploy", "docs"):
        paths = (ROOT / folder).rglob("*.y*ml")  # the chart has a schema of its own
        texts += [(path, path.read_text()) for path in paths if "helm" not in path.parts]
    # The other documents are for Kubernetes, Compose or Prometheus. Compose also has a `name`.
    keys = COMMITTED["properties"].keys() - {"name"}
    ours = [
        (name_of(path), document)
        for path, text in texts
        for document in yaml.safe_load_all(text)
        if isinstance(document, dict) and keys & document.keys()
    ]
    assert {"docs/guides/bootstrap.md", "docs/guides/capacity.md"} <= {name for name, _ in ours}
    assert [(name, problem) for name, one in ours for problem in problems_of(one)] == []


@pytest.mark.parametrize("name", ["ETCD_SAMPLE", "MARSHALLED", "HARDENED"])
def test_a_file_for_etcd_is_valid_until_a_key_is_misspelt(name: str) -> None:
    text = getattr(etcd_files, name).format(peer="http://[::1]:2380", client="http://[::1]:2379")
    assert problems_of(yaml.safe_load(text)) == []
    [problem] = problems_of(yaml.safe_load(text.replace("listen-peer-urls", "listen-peer-url")))
    assert "'listen-peer-url' was unexpected" in problem


def test_every_key_that_a_member_accepts_is_known() -> None:
    keys = [*yaml_file._BY_KEY, *yaml_file.ALIASES, *yaml_file.MAPS, *NO_EFFECT_FLAGS]
    assert [key for key in keys if problems_of(nested(key, None))] == []


def test_each_setting_has_its_help_and_a_default_that_the_member_reads(tmp_path: Path) -> None:
    path = tmp_path / "etcd.yml"
    for row in FIELDS:
        *maps, key = row.key.split(".")
        part = COMMITTED
        for name in maps:
            reference = part["properties"][name]["anyOf"][0]["$ref"]
            part = COMMITTED["definitions"][reference.rpartition("/")[2]]
        described = part["properties"][key]
        assert described["description"].startswith(row.help)
        document = nested(row.key, described["default"])
        assert problems_of(document) == []
        path.write_text(json.dumps(document))
        assert yaml_file.values_of_file(str(path)).get(row.name, row.default) == row.default


@pytest.mark.parametrize(
    ("text", "is_valid"),
    [
        ("snapshot-count: '10000'", True),
        ("snapshot-count: '0x10'", True),
        ("snapshot-count: 1e4", True),
        ("snapshot-count: many", False),
        ("snapshot-count: -1", False),
        ("snapshot-count: 1.5", False),
        ("snapshot-cuont: 1", False),
        ("quota-backend-bytes: -1", True),
        ("enable-v2: 'yes'", True),
        ("enable-v2: 0", True),
        ("enable-v2: maybe", False),
        ("name: 10", True),
        ("name: [a]", False),
        ("listen-peer-urls: ['http://localhost:1', 'http://localhost:2']", True),
        ("initial-cluster: ['a=http://localhost:1']", True),
        ("initial-cluster-state: existing", True),
        ("initial-cluster-state: old", False),
        ("raft-read-timeout: 5000000000", True),
        ("client-transport-security: {cert-file: a.pem, allowed-cn: [a]}", True),
        ("client-transport-security: {certfile: a.pem}", False),
        ("client-transport-security: a.pem", False),
        ("cert-file: a.pem", False),
    ],
)
def test_the_schema_accepts_what_a_member_accepts_without_a_warning(
    text: str, is_valid: bool, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    path = tmp_path / "etcd.yml"
    path.write_text(text)
    try:
        yaml_file.values_of_file(str(path))
        is_accepted = not caplog.messages
    except ConfigError:
        is_accepted = False
    assert (is_accepted, not problems_of(yaml.safe_load(text))) == (is_valid, is_valid)

"""The console's decoded values and its editor's checks, with objects from Kubernetes."""

import json
from random import Random
from typing import Any

import pytest
import yaml

from etcdpy.cli.etcdctl.output.kubernetes import DECODED_BYTES_MAX, comparable
from etcdpy.pb.field_tree import FIELDS_MAX
from etcdpy.testing import Etcd
from tests.harness.kubernetes_objects import PASSWORDS, load
from tests.harness.kubernetes_objects.fuzzing import damaged, field, generated, nested, wrap
from tests.server.console.browser import screenshot
from tests.server.console.keys_page import KeysPage, OtherClient

pytest.importorskip("playwright")
from playwright.sync_api import Page, expect

pytestmark = [pytest.mark.soak, pytest.mark.etcd(enable_console=True)]

OBJECTS = load()
JSON_SECRET = b'{"apiVersion":"v1","kind":"Secret","data":{"password":"%b"}}'
YAML = """\
# Settings
name: &name web  # comment: here
url: http://example.com:80/#top
"quoted key": 'it''s'
ports: [80, "443", {a: b}]
script: |
  echo "a: b
    done
items:
- name: *name
  text: first line
    second line
  nested:
    - - a
      - "b
        c"
    -
      x: !!str 1
last: {
  a: 1 }
---
- 1
"""


def call(page: Page, module: str, function: str, calls: list[Any]) -> list[Any]:
    """Return a console function's result for each list of arguments."""
    script = """async ([module, name, calls]) => {
        const found = (await import(`./keys/${module}.js`))[name];
        return JSON.stringify(JSON.parse(calls).map((each) => found(...each)));
    }"""
    return list(json.loads(page.evaluate(script, [module, function, json.dumps(calls)])))


def screenshots(page: Page, name: str) -> None:
    for theme in ("dark", "light"):
        page.emulate_media(color_scheme=theme)
        screenshot(page, f"{name}-{theme}")


def test_the_console_decodes_as_etcdctl_does(etcd: Etcd, page: Page) -> None:
    KeysPage(page, etcd).open()
    values = [value for name, (_, value) in OBJECTS.items() if name != "custom"]
    values += [JSON_SECRET % b"a", JSON_SECRET % b"b", wrap(nested(2000)), *generated(1, 600)]
    values += [wrap(b"\x10\x01" * FIELDS_MAX), wrap(field(2, b"a" * DECODED_BYTES_MAX))]
    pairs = list(zip([b"", *values], values, strict=False))
    for reveal in (False, True):
        calls = [[old.decode("latin-1"), new.decode("latin-1"), reveal] for old, new in pairs]
        results = call(page, "kubernetes", "comparableObjects", calls)
        for pair, result in zip(pairs, results, strict=True):
            assert tuple(result) == comparable(*pair, reveal=reveal), pair
    calls = [["", value.decode("latin-1"), False] for value in damaged(1, 1000)]
    for _, lines in filter(None, call(page, "kubernetes", "comparableObjects", calls)):
        assert "".join(lines).isprintable()


def test_the_yaml_check_accepts_valid_edits_and_finds_most_mistakes(etcd: Etcd, page: Page) -> None:
    KeysPage(page, etcd).open()
    random = Random(1)
    texts = [YAML]
    for at in random.choices(range(len(YAML)), k=1000):
        texts.append(YAML[:at] + random.choice(["", *" \t\n:-\"'[]{}#"]) + YAML[at + at % 2 :])
    problems = call(page, "yaml-check", "findYamlProblem", [[text] for text in texts])
    found = []
    for text, problem in zip(texts, problems, strict=True):
        try:
            list(yaml.parse(text))
        except yaml.YAMLError:
            if "\t" not in text:  # PyYAML rejects tabs that YAML allows
                found.append(problem is not None)
        else:
            assert problem is None, text
    assert sum(found) > 0.8 * len(found) > 100


def test_objects_are_yaml_and_stay_text(etcd: Etcd, page: Page) -> None:
    for key, value in OBJECTS.values():
        etcd.client.put(key, value)
    keys = KeysPage(page, etcd).open(key=OBJECTS["configmap"][0])
    expect(keys.value).to_contain_text('2: "<b>Grüße</b>"')
    expect(keys.value.locator("b")).to_have_count(0)
    screenshots(page, "configmap")
    keys.open(key=OBJECTS["encrypted"][0])
    expect(keys.value).to_contain_text("encrypted with aescbc:v1:key1")
    screenshots(page, "encrypted")
    keys.open(key=OBJECTS["deployment-2"][0])
    expect(keys.value).to_contain_text("kind: Deployment")
    page.get_by_text("History", exact=True).click()
    expect(keys.added).to_have_text(["generation: 2", '2: "nginx:1.28"'])
    screenshots(page, "deployment-diff")


@pytest.mark.parametrize("is_json", [False, True])
def test_a_secret_is_masked_until_it_is_revealed(etcd: Etcd, page: Page, is_json: bool) -> None:
    first, second = (
        JSON_SECRET % password.encode() if is_json else OBJECTS[f"secret-{number}"][1]
        for number, password in enumerate(PASSWORDS, 1)
    )
    etcd.client.put("secret", first)
    keys = KeysPage(page, etcd).open(key=b"secret")
    expect(keys.value).to_contain_text("(masked)")
    assert "hunter2" not in page.content()
    expect(page.get_by_text("Hex", exact=True)).to_have_count(0)
    screenshots(page, f"secret-{is_json}")
    keys.click("Reveal Secret")
    expect(keys.value).to_contain_text(PASSWORDS[0])
    etcd.client.put("secret", second)
    expect(keys.value).to_contain_text("(masked)")
    page.get_by_text("History", exact=True).click()
    expect(keys.added.last).to_contain_text("(masked, changed)")
    assert "hunter2" not in page.content()
    screenshots(page, f"secret-diff-{is_json}")
    keys.click("Reveal Secret")
    expect(keys.added.last).to_contain_text(PASSWORDS[1])
    keys.click("Edit")
    expect(page.get_by_text("Editing shows its data")).to_be_visible()
    expect(keys.editor).to_have_count(0)
    keys.click("Reveal Secret")
    expect(keys.editor).to_be_focused()


def test_the_editor_indents_json_and_warns_of_invalid_text(etcd: Etcd, page: Page) -> None:
    other = OtherClient(etcd, "v3")
    other.put(b"json", b'{"n":9007199254740993,"n":1.0e0,"s":"\\u00e9, {"}')
    other.put(b"yaml", b"a: 1\nb: 2\n")
    keys = KeysPage(page, etcd).open(key=b"json")
    keys.click("Edit")
    keys.click("Indent JSON")
    indented = '{\n  "n": 9007199254740993,\n  "n": 1.0e0,\n  "s": "\\u00e9, {"\n}'
    expect(keys.editor).to_have_value(indented)
    keys.editor.fill(indented[:-1])
    keys.click("Save")
    expect(page.get_by_text("this is not valid JSON")).to_be_visible()
    screenshots(page, "invalid-json")
    keys.editor.fill(indented)
    keys.click("Save")
    expect(keys.value).to_be_visible()
    assert other.get(b"json") == indented.encode()

    keys.open(key=b"yaml")
    expect(keys.value).to_contain_text("a: 1")
    keys.edit("a: 1\n b: 2\n")
    keys.click("Save")
    expect(page.get_by_text("Line 2: a colon is out of place")).to_be_visible()
    assert other.get(b"yaml") == b"a: 1\nb: 2\n"
    keys.click("Save anyway")
    expect(keys.value).to_be_visible()
    assert other.get(b"yaml") == b"a: 1\n b: 2\n"

    plain = [["k", "", "[section]\na=1"], ["k", "Note: a\nb c", "x: y: z"], ["k", "{{ a }}", "{"]]
    assert call(page, "formats", "findSyntaxProblem", plain) == [None] * 3

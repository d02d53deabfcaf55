"""Kubernetes objects are shown as YAML, and no stored value can break the output."""

import base64
import json
from difflib import ndiff
from typing import Any

import pytest
import yaml

from etcdpy.cli.etcdctl.output.kubernetes import DECODED_BYTES_MAX, comparable, lines
from etcdpy.pb.field_tree import DEPTH_MAX, FIELDS_MAX
from etcdpy.pb.messages.kubernetes import (
    Entry,
    Envelope,
    KubernetesObject,
    ObjectMeta,
    OwnerReference,
    Time,
    TypeMeta,
)
from etcdpy.pb.messages.kv import KeyValue
from tests.harness.kubernetes_objects import PASSWORDS, load
from tests.harness.kubernetes_objects.fuzzing import damaged, field, generated, nested, wrap

OBJECTS = {name: value for name, (_, value) in load().items()}

POD = """\
---
# /registry/pods/default/web
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: default
  creationTimestamp: "2023-11-14T22:13:20Z"
  labels:
    app: shop
    tier: "1"
  ownerReferences:
  - apiVersion: apps/v1
    kind: ReplicaSet
    name: web-1
    controller: true
  finalizers:
  - a/b
2:
  1: ""
"""


def text_of(value: bytes, key: bytes = b"/registry/pods/default/web") -> str:
    return "".join(line.decode() + "\n" for line in lines([KeyValue(key=key, value=value)]))


def test_metadata_is_shown_by_name_and_the_rest_by_number() -> None:
    owner = OwnerReference(apiVersion="apps/v1", kind="ReplicaSet", name="web-1", controller=True)
    metadata = ObjectMeta(
        name="web",
        namespace="default",
        creationTimestamp=Time(seconds=1_700_000_000),
        labels=[Entry(key="app", value="shop"), Entry(key="tier", value="1")],
        ownerReferences=[owner],
        finalizers=["a/b"],
    )
    raw = KubernetesObject(metadata=metadata.encode()).encode() + b"\x12\x02\x0a\x00"
    envelope = Envelope(typeMeta=TypeMeta(apiVersion="v1", kind="Pod"), raw=raw)
    assert text_of(b"k8s\0" + envelope.encode()) == POD


def test_field_numbers_match_kubernetes() -> None:
    """The API server writes the name as field 1, the namespace as 3 and the labels as 11."""
    metadata = (
        b"\x0a\x01n\x12\x00\x1a\x01s\x22\x00\x2a\x01u\x32\x00\x38\x00\x5a\x06\x0a\x01k\x12\x01v"
    )
    raw = b"\x0a" + bytes([len(metadata)]) + metadata
    value = b"k8s\0\x0a\x08\x0a\x02v1\x12\x02CM\x12" + bytes([len(raw)]) + raw + b"\x1a\0\x22\0"
    found = yaml.safe_load(text_of(value))
    assert found["metadata"] == {"name": "n", "namespace": "s", "uid": "u", "labels": {"k": "v"}}
    assert (found["apiVersion"], found["kind"]) == ("v1", "CM")


@pytest.mark.parametrize(
    "value",
    [
        {
            "kind": "Backup",
            "spec": {"a": [1, 2.5, {"b": [], "c": {}}, [["x"]]], "no": "yes", "": ""},
        },
        {"a": "--- \n\x1b[31m\u202e\x85: # x", "1": "1", "d": None, "e": "2023-01-01", "f": "~"},
        {"a": [{"b": [{"c": 1, "d": "- x"}]}, {}], "\n": "😀 é", "t": [True, "true"]},
    ],
)
def test_a_json_object_is_shown_as_equivalent_yaml(value: dict[str, Any]) -> None:
    text = text_of(json.dumps(value).encode(), b"/registry/\n\x1b[31mx")
    assert yaml.safe_load(text) == value
    assert text.replace("\n", "").isprintable()


@pytest.mark.parametrize(
    "value",
    [
        b"",
        b"17",
        b"k8s\0\xff",
        b"k8s\0\x12\x02\x0a\x05",
        b"[" * 100_000,
        b'{"a":' * 2000 + b"1" + b"}" * 2000,
        b"\xff",
    ],
)
def test_other_values_are_not_treated_as_objects(value: bytes) -> None:
    assert text_of(value).endswith(f"# not a Kubernetes object: {len(value)} bytes\n")


def test_an_encrypted_value_is_reported_as_encrypted() -> None:
    assert "# encrypted with aescbc:v1:key1: 30 bytes" in text_of(
        b"k8s:enc:aescbc:v1:key1:\x1b\0\xffabcd"
    )


def changes(before: bytes, after: bytes, *, reveal: bool = False) -> list[str]:
    both = comparable(before, after, reveal=reveal)
    assert both is not None
    return [" ".join(line.split()) for line in ndiff(*both) if line[0] in "+-"]


def test_a_changed_image_is_one_line_of_a_diff() -> None:
    assert changes(OBJECTS["deployment-1"], OBJECTS["deployment-2"]) == [
        "- generation: 1",
        "+ generation: 2",
        '- 2: "nginx:1.27"',
        '+ 2: "nginx:1.28"',
    ]


def test_real_objects_keep_their_texts_bytes_and_numbers() -> None:
    found = {name: yaml.safe_load(text_of(value)) for name, value in OBJECTS.items()}
    assert found["configmap"][2][0] == {1: "app.conf", 2: "listen 8080\nworkers 4\n"}
    assert found["configmap"][3] == {1: "icon", 2: b"\x89PNG\r\n\x1a\n"}
    assert found["lease"][2][1] == "node-1"
    assert found["pod"][2][2][8][1][0] == {1: "cpu", 2: {1: "500m"}}
    assert found["custom"]["spec"]["bytes"] == 2**53 + 1
    assert "# encrypted with aescbc:v1:key1: " in text_of(OBJECTS["encrypted"])


def test_a_diff_says_that_a_secret_changed_but_not_how() -> None:
    before, after = OBJECTS["secret-1"], OBJECTS["secret-2"]
    assert changes(before, after)[-2:] == ['- 2: "(masked)"', '+ 2: "(masked, changed)"']
    for other in (after, b"", after[:-9], OBJECTS["pod"]):
        assert "hunter2" not in str([comparable(before, other), comparable(other, before)])
    assert f"+ 2: {PASSWORDS[1]}" in changes(before, after, reveal=True)


@pytest.mark.parametrize(
    "fields",
    [
        {"data": {"password": "hunter2"}, "stringData": {"password": "hunter2"}},
        {"data": "hunter2", "other": [["hunter2"], {"a": {"b": "hunter2"}}]},
        {"metadata": {"annotations": {"kapp.k14s.io/original": "hunter2"}}},
    ],
)
def test_a_secret_stored_as_json_is_masked(fields: dict[str, Any]) -> None:
    text = text_of(json.dumps({"kind": "Secret", **fields}).encode())
    assert "(masked)" in text
    assert "hunter2" not in text


def test_a_hidden_change_is_reported_and_other_values_are_left_to_the_caller() -> None:
    encrypted = OBJECTS["encrypted"]
    assert changes(encrypted + b"a", encrypted + b"b") == [
        "+ # changed in a part that is not shown"
    ]
    assert comparable(b'{"a": 1}', b"text") is None


def test_depth_and_size_are_limited() -> None:
    assert "!!binary" not in text_of(wrap(nested(DEPTH_MAX - 1)))
    deep = text_of(wrap(nested(2000)))
    assert deep.count("2:") == DEPTH_MAX
    assert base64.b64encode(nested(2000 - DEPTH_MAX)).decode() in deep
    for body in (b"\x10\x01" * FIELDS_MAX, field(2, bytes(DECODED_BYTES_MAX))):
        assert text_of(wrap(body)).endswith(f"# not decoded: {len(body) + 2} bytes\n")


@pytest.mark.parametrize("count", [100, pytest.param(3000, marks=pytest.mark.soak)])
def test_any_value_is_one_printable_yaml_document(count: int) -> None:
    for value in [*generated(count, count), *damaged(count, count // 2)]:
        text = text_of(value)
        assert text.replace("\n", "").isprintable(), value
        assert len(list(yaml.safe_load_all(text))) == 1, value


@pytest.mark.parametrize("text", ["a\n---\nkind: x", "a\n\n  b \n", " a\nb", "a\nb\n\n", "a\n "])
def test_a_text_cannot_forge_lines(text: str) -> None:
    document = {"list": [{text * 300: text}], "text": text}
    assert yaml.safe_load(text_of(json.dumps(document).encode())) == document

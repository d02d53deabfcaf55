"""What Kubernetes has stored is shown as YAML, and nothing that is stored breaks it."""

import json
from typing import Any

import pytest
import yaml

from etcdpy.ctl.output.kubernetes import lines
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


def test_numbers_are_those_of_kubernetes() -> None:
    """As its API server writes them: the name is field 1, its namespace 3, labels 11."""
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
def test_json_is_the_same_in_yaml(value: dict[str, Any]) -> None:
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
def test_what_is_no_object_is_said_to_be_none(value: bytes) -> None:
    assert text_of(value).endswith(f"# not a Kubernetes object: {len(value)} bytes\n")


def test_what_is_encrypted_is_said_to_be() -> None:
    assert "# encrypted with aescbc:v1:key1: 30 bytes" in text_of(
        b"k8s:enc:aescbc:v1:key1:\x1b\0\xffabcd"
    )

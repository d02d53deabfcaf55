"""From a YAML file to settings: its keys and types, and where in it something is wrong.

People write these files by hand and by templates, which put numbers in quotes and lists where etcd
has one text: whatever can only mean one thing is taken.  Where nothing does, etcd's own words stand
behind ours, since they are what one finds on the web.
Source: spec/v2/config.md section 3.
"""

import difflib
import logging
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import yaml

from etcdpy.base.errors import ConfigError
from etcdpy.base.gotext import go_quote
from etcdpy.base.urls import UrlError
from etcdpy.settings.config import FIELDS
from etcdpy.settings.flags.clustering import DEFAULT_INITIAL_CLUSTER
from etcdpy.settings.flags.ignored import KINDS as KINDS_WITHOUT_EFFECT
from etcdpy.settings.flags.ignored import (
    WITHOUT_EFFECT,
    check_unused,
    explain_old,
    warn_of_no_effect,
)
from etcdpy.settings.kinds import (
    BOOLEAN,
    DURATION,
    LISTS_IN_TEXT,
    TEXT,
    TEXTS,
    Kind,
    Setting,
)
from etcdpy.settings.sources import BareRefusalError
from etcdpy.settings.yaml_encoding import FileProblem, decode
from etcdpy.settings.yaml_nodes import json_type, line_of, parse, tag_of

#: Maps in the file: what stands in them are settings of their own.
MAPS = frozenset(row.key.partition(".")[0] for row in FIELDS if "." in row.key)
#: Settings of a few words, and how etcd refuses others.
CHOICES = {
    "discovery-fallback": "unexpected error setting up discovery-fallback flag: invalid value",
    "initial-cluster-state": "unexpected clusterState {}",
    "proxy": "unexpected error setting up proxyFlag: invalid value",
    "v2-deprecation": "invalid value {}",
}
#: Whose refusal in a file names another setting; etcd has it so, and scripts may match it.
MISNAMED_URL_LIST = {"advertise-client-urls": "advertise-peer-urls"}
#: Other keys of etcd 3.5 for settings that are here called as their flags.
_ALIASES = {
    "client-transport-security.allowed-cn": "client-cert-allowed-cn",
    "client-transport-security.allowed-hostname": "client-cert-allowed-hostname",
    "peer-transport-security.allowed-cn": "peer-cert-allowed-cn",
    "peer-transport-security.allowed-hostname": "peer-cert-allowed-hostname",
}
#: Texts with commas that may be written as lists.
_LISTS = ("initial-cluster", *_ALIASES.values())
_BY_KEY = {row.key: row for row in FIELDS}
#: A text between quotes that were copied from a page that sets them prettily.
_PRETTY_QUOTED = re.compile(
    "[\u201c-\u201f\u2018-\u201b](.*)[\u201c-\u201f\u2018-\u201b\"']", re.DOTALL
)
_FLOAT = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?")
_YES = {"yes": "true", "on": "true", "no": "false", "off": "false"}

log = logging.getLogger("etcdpy.etcdmain")


class _Entry(NamedTuple):
    """What one line of the file sets."""

    key: str  # as it is written; `map.key` in a map
    node: yaml.Node


def values_of_file(path: str) -> dict[str, object]:
    """Return settings by field name from a YAML file.

    Raises: ConfigError where it can't be read; BareRefusalError.
    """
    try:
        data = Path(path).read_bytes()
    except OSError as reason:
        problem = (reason.strerror or str(reason)).lower()
        raise ConfigError(f"open {path}: {problem}") from None
    try:
        root = parse(decode(data))
        return {} if root is None else _values_of(root, path)
    except FileProblem as problem:
        raise ConfigError(_words_of(problem, path)) from None


def _words_of(problem: FileProblem, path: str) -> str:
    place = f"{path}, line {problem.line}" if problem.line else path
    return f"{place}: {problem.cause} ({problem.etcds})"


def _values_of(root: yaml.MappingNode, path: str) -> dict[str, object]:
    """Raises: FileProblem; ConfigError; BareRefusalError."""
    given: dict[str, _Entry] = {}
    for entry in _entries(root):
        name = entry.key.lower()  # Go's decoder does not mind the case of a key
        name = _ALIASES.get(name, name)
        if name in given:
            former = line_of(given[name].node)
            log.warning(
                'the configuration file sets "%s" twice: line %d counts, line %d does not',
                entry.key,
                line_of(entry.node),
                former,
            )
        given[name] = entry
    values: dict[str, object] = {}
    unused: dict[str, object] = {}
    for name, entry in sorted(given.items()):
        if tag_of(entry.node) == "null":
            continue
        row = _BY_KEY.get(name)
        if name in WITHOUT_EFFECT:
            setting = Setting(None, KINDS_WITHOUT_EFFECT[name], "", flag=name, yaml=name)
            unused[name] = _read(setting, entry.node, path)
            warn_of_no_effect(entry.key, name)
        elif row is None:
            hint = _explain_unknown(name)
            log.warning('the configuration file sets "%s", which is ignored%s', entry.key, hint)
        elif not _is_left_out(row, entry.node):
            values[row.name] = _read(row, entry.node, path)
    check_unused(unused)
    if values.get("initial_cluster") == DEFAULT_INITIAL_CLUSTER and (
        values.get("discovery") or values.get("discovery_srv")
    ):
        del values["initial_cluster"]  # etcd cannot tell whether it was written
    return values


def _entries(root: yaml.MappingNode) -> Iterator[_Entry]:
    """Go through all that is set, that in the maps too.  Raises: FileProblem."""
    for key, node in root.value:
        name = _plain(key)
        if name.lower() not in MAPS or tag_of(node) == "null":
            yield _Entry(name, node)
        elif isinstance(node, yaml.MappingNode):
            yield from (_Entry(f"{name}.{_plain(inner)}", value) for inner, value in node.value)
        else:
            cause = f"{name} has settings of its own: they stand below it, indented"
            struct = "transport.SocketOpts" if name == "socket-options" else "embed.securityConfig"
            etcds = (
                "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal"
                f" {json_type(node)} into Go struct field configYAML.{name} of type {struct}"
            )
            raise FileProblem(line_of(node), cause, etcds)


def _is_left_out(row: Setting[object], node: yaml.Node) -> bool:
    """Tell whether an empty text stands for the default."""
    is_empty = isinstance(node, yaml.ScalarNode) and not node.value
    return is_empty and (row.kind in LISTS_IN_TEXT or row.flag in CHOICES)


def _explain_unknown(name: str) -> str:
    """Return what was probably meant by a key that there is not."""
    old = explain_old(name)
    if old:
        return f"; {old}"
    last = name.rpartition(".")[2]
    for row in FIELDS:
        key = row.key
        if name == row.flag or (last == key.rpartition(".")[2] and last != name):
            outer, _, inner = key.rpartition(".")
            return f': "{inner}" stands below {outer}' if outer else f': "{key}" stands in no map'
        if name == key.rpartition(".")[2]:
            return f": it stands below {key.rpartition('.')[0]}"
    close = difflib.get_close_matches(last, [*_BY_KEY, *WITHOUT_EFFECT], 1, 0.8)
    return f': is it "{close[0]}"?' if close else ""


# Values


def _read(setting: Setting[object], node: yaml.Node, path: str) -> object:
    """Return the value of a setting.

    Raises: FileProblem where its type is another; BareRefusalError where a text can't be read.
    """
    try:
        return _read_kind(setting, node)
    except UrlError as refusal:
        name = MISNAMED_URL_LIST.get(setting.flag, setting.flag)
        cause, etcds = str(refusal), f"unexpected error setting up {name}: {refusal}"
    except ValueError:
        if setting.flag not in CHOICES or not isinstance(node, yaml.ScalarNode):
            raise _refuse_type(setting, node) from None
        shown = go_quote(node.value)
        cause, etcds = (
            f"it is {setting.kind.name}, not {shown}",
            CHOICES[setting.flag].format(shown),
        )
    problem = FileProblem(line_of(node), f"{setting.flag}: {cause}", etcds)
    if etcds.startswith("unexpected error"):
        raise BareRefusalError(_words_of(problem, path))
    raise problem


def _read_kind(setting: Setting[object], node: yaml.Node) -> object:
    """Raises: ValueError, UrlError; FileProblem."""
    kind = setting.kind
    if isinstance(node, yaml.SequenceNode):
        texts = tuple(_plain(element) for element in node.value)
        if kind is TEXTS:
            return texts
        if kind not in LISTS_IN_TEXT and setting.flag not in _LISTS:
            raise ValueError("a list")
        return kind.parse(",".join(texts))
    text = _plain(node)
    return _READERS.get(kind.yaml_type, _read_text)(kind, text)


def _read_text(kind: Kind[object], text: str) -> object:
    # An `off` that is in no quotes is a boolean for YAML, and written in any case.
    return kind.parse(text.lower() if text.lower() in _YES and kind is not TEXT else text)


def _read_list(kind: Kind[object], text: str) -> object:
    return kind.parse(text) if text else ()


def _read_bool(kind: Kind[object], text: str) -> object:
    return kind.parse(_YES.get(text.lower(), text))


def _read_number(kind: Kind[object], text: str) -> object:
    """Read a number, `1e3` too.  Raises: ValueError."""
    text = text.strip()
    if _FLOAT.fullmatch(text) and not text.strip("+-").isdigit():
        value = float(text)
        if not value.is_integer():  # nor is it, if it is too large
            raise ValueError("a fraction")
        text = str(int(value))
    return kind.parse(text.removeprefix("+"))


def _read_duration(kind: Kind[object], text: str) -> object:
    """Read a duration as flags have it, or nanoseconds as etcd's file has them."""
    text = text.strip()
    return kind.parse(f"{text}ns" if text.lstrip("-").isdigit() else text)


_READERS: dict[str, Callable[[Kind[object], str], object]] = {
    "[]string": _read_list,
    BOOLEAN.yaml_type: _read_bool,
    DURATION.yaml_type: _read_duration,
    **dict.fromkeys(("int", "int64", "uint", "uint32", "uint64"), _read_number),
}


def _plain(node: yaml.Node) -> str:
    """Return a text as it was written, without quotes that YAML does not know as such.

    Raises: ValueError where there is none.
    """
    if not isinstance(node, yaml.ScalarNode):
        raise ValueError("no text")
    if tag_of(node) == "null":
        return ""
    text = str(node.value)
    pretty = _PRETTY_QUOTED.fullmatch(text) if not node.style else None
    return pretty[1] if pretty else text


def _refuse_type(setting: Setting[object], node: yaml.Node) -> FileProblem:
    """Return the refusal of a value that is none of its setting's."""
    found = json_type(node)
    if found == "number" and setting.kind.yaml_type not in ("bool", "string", "[]string"):
        found = f"number {node.value}"
    struct = "securityConfig" if "." in setting.key else "configYAML"
    shown = (
        go_quote(str(node.value)) if isinstance(node, yaml.ScalarNode) else f"a {_SHAPES[found]}"
    )
    return FileProblem(
        line_of(node),
        f"{setting.key} has to be {_WANTED.get(setting.kind.yaml_type, 'a text')}, not {shown}",
        "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal"
        f" {found} into Go struct field {struct}.{setting.key} of type {setting.kind.yaml_type}",
    )


_SHAPES = {"array": "list", "object": "map"}
_WANTED = {
    "[]string": "a list",
    "bool": "true or false",
    "time.Duration": "a time such as 5s",
    **dict.fromkeys(("int", "int64"), "a whole number"),
    **dict.fromkeys(("uint", "uint32", "uint64"), "a whole number, 0 or more"),
}

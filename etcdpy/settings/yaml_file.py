"""From a YAML file to settings: its keys and types, and where in it something is wrong.

People write these files by hand and by templates, which put numbers in quotes and lists where etcd
has one text: whatever can only mean one thing is taken.  Where nothing does, etcd's own words stand
behind ours, since they are what one finds on the web.
Source: spec/v2/config.md section 3.
"""

import difflib
import logging
import re
from collections.abc import Iterator
from pathlib import Path

import yaml

from etcdpy.base.errors import ConfigError
from etcdpy.base.gotext import go_quote
from etcdpy.base.os_errors import reason_of
from etcdpy.base.urls import UrlError
from etcdpy.settings.config import FIELDS
from etcdpy.settings.flags.clustering import DEFAULT_INITIAL_CLUSTER
from etcdpy.settings.flags.ignored import (
    WITHOUT_EFFECT,
    explain_old,
    warn_no_effect,
)
from etcdpy.settings.kinds import BOOLEAN, DURATION, LISTS_IN_TEXT, TEXT, TEXTS, Kind, Setting
from etcdpy.settings.renamed import GATES_FLAG, NEW_NAMES
from etcdpy.settings.sources import UnloggedConfigError, settings_by_name
from etcdpy.settings.yaml_encoding import NO_YAML, WRONG_TYPE, ConfigFileError, decode
from etcdpy.settings.yaml_nodes import FLOAT, json_type, line_of, parse, tag_of

#: Maps in the file: what stands in them are settings of their own.
MAPS = frozenset(row.key[:at] for row in FIELDS for at, char in enumerate(row.key) if char == ".")
#: The Go types that etcd names when such a map is something else.
_STRUCTS = {
    "discovery-config": "v3discovery.DiscoveryConfig",
    "socket-options": "transport.SocketOpts",
}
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
_LISTS = ("initial-cluster", GATES_FLAG, *_ALIASES.values())
_BY_KEY = {row.key: row for row in (*FIELDS, *NEW_NAMES.values())}
#: A text between quotes that were copied from a page that sets them prettily.
_PRETTY_QUOTED = re.compile(
    "[\u201c-\u201f\u2018-\u201b](.*)[\u201c-\u201f\u2018-\u201b\"']", re.DOTALL
)
_YES = {"yes": "true", "on": "true", "no": "false", "off": "false"}

log = logging.getLogger("etcdpy.etcdmain")


def values_of_file(path: str) -> dict[str, object]:
    """Return settings by field name from a YAML file.

    Raises: ConfigError where it can't be read; BareRefusalError.
    """
    try:
        data = Path(path).read_bytes()
    except OSError as error:
        raise ConfigError(f"open {path}: {reason_of(error)}") from None
    try:
        root = parse(decode(data))
        return {} if root is None else _values_of(root, path)
    except ConfigFileError as problem:
        raise ConfigError(_words_of(problem, path)) from None


def _words_of(problem: ConfigFileError, path: str) -> str:
    place = f"{path}, line {problem.line}" if problem.line else path
    return f"{place}: {problem.cause} ({problem.etcds})"


def _values_of(root: yaml.MappingNode, path: str) -> dict[str, object]:
    """Raises: FileProblem; ConfigError; BareRefusalError."""
    given: dict[str, tuple[str, yaml.Node]] = {}
    for key, node in _entries(root):
        name = key.lower()  # Go's decoder does not mind the case of a key
        name = _ALIASES.get(name, name)
        if name in given:
            _, former = given[name]
            words = 'the configuration file sets "%s" twice: line %d counts, line %d does not'
            log.warning(words, key, line_of(node), line_of(former))
        given[name] = key, node
    by_flag: dict[str, object] = {}
    for name, (key, node) in sorted(given.items()):
        if tag_of(node) == "null":
            continue
        row = _BY_KEY.get(name)
        if name in WITHOUT_EFFECT:
            by_flag[name] = _read(WITHOUT_EFFECT[name], node, path)
            warn_no_effect(key, name)
        elif row is None:
            hint = _explain_unknown(name)
            log.warning('the configuration file sets "%s", which is ignored%s', key, hint)
        elif not _is_left_out(row, node):
            by_flag[row.flag] = _read(row, node, path)
    values = settings_by_name(by_flag)
    if values.get("initial_cluster") == DEFAULT_INITIAL_CLUSTER and (
        values.get("discovery") or values.get("discovery_srv") or values.get("discovery_token")
    ):
        del values["initial_cluster"]  # etcd cannot tell whether it was written
    return values


def _entries(root: yaml.MappingNode, prefix: str = "") -> Iterator[tuple[str, yaml.Node]]:
    """Yield each key as it is written, `map.key` in a map, with its value.  Raises: FileProblem."""
    for key, node in root.value:
        name = prefix + _read_key(key)
        if name.lower() not in MAPS or tag_of(node) == "null":
            yield name, node
        elif isinstance(node, yaml.MappingNode):
            yield from _entries(node, f"{name}.")
        else:
            cause = f"{name} has settings of its own: they stand below it, indented"
            struct = _STRUCTS.get(name.partition(".")[0], "embed.securityConfig")
            etcds = _cannot_unmarshal(json_type(node), f"configYAML.{name}", struct)
            raise ConfigFileError(line_of(node), cause, etcds)


def _read_key(node: yaml.Node) -> str:
    """Raises: FileProblem."""
    if not isinstance(node, yaml.ScalarNode):
        cause = "a key is no text, as where a template's {{ }} was not filled in"
        raise ConfigFileError(line_of(node), cause, NO_YAML + "invalid map key")
    return _plain(node)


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
    except ValueError as error:
        if setting.flag == GATES_FLAG and not isinstance(node, yaml.MappingNode):
            raise ConfigFileError(line_of(node), f"{GATES_FLAG} is invalid", str(error)) from None
        if setting.flag not in CHOICES or not isinstance(node, yaml.ScalarNode):
            raise _refuse_type(setting, node) from None
        shown = go_quote(node.value)
        cause = f"it is {setting.kind.name}, not {shown}"
        etcds = CHOICES[setting.flag].format(shown)
    problem = ConfigFileError(line_of(node), f"{setting.flag}: {cause}", etcds)
    if etcds.startswith("unexpected error"):
        raise UnloggedConfigError(_words_of(problem, path))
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
    if kind is TEXTS and not text:
        return ()
    return kind.parse(_as_in_a_flag(kind, text))


def _as_in_a_flag(kind: Kind[object], text: str) -> str:
    """Return a value that only a file may write so as a flag has it.  Raises: ValueError."""
    if kind is BOOLEAN:
        return _YES.get(text.lower(), text)
    if kind is DURATION:  # etcd's file has nanoseconds
        text = text.strip()
        return f"{text}ns" if text.lstrip("-").isdigit() else text
    if kind.name == "number":
        text = text.strip()
        if not re.fullmatch(FLOAT, text) or text.strip("+-").isdigit():
            return text.removeprefix("+")
        if not float(text).is_integer():  # nor is it, if it is too large
            raise ValueError("a fraction")
        return str(int(float(text)))
    # An `off` that is in no quotes is a boolean for YAML, and written in any case.
    return text.lower() if text.lower() in _YES and kind not in (TEXT, TEXTS) else text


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


def _refuse_type(setting: Setting[object], node: yaml.Node) -> ConfigFileError:
    """Return the refusal of a value that is none of its setting's."""
    found = json_type(node)
    if found == "number" and setting.kind.yaml_type not in ("bool", "string", "[]string"):
        found = f"number {node.value}"
    struct = "securityConfig" if "." in setting.key else "configYAML"
    shown = _SHAPES.get(type(node)) or go_quote(node.value)
    return ConfigFileError(
        line_of(node),
        f"{setting.key} has to be {_WANTED.get(setting.kind.yaml_type, 'a text')}, not {shown}",
        _cannot_unmarshal(found, f"{struct}.{setting.key}", setting.kind.yaml_type),
    )


def _cannot_unmarshal(found: str, field: str, wanted: str) -> str:
    return f"{WRONG_TYPE}{found} into Go struct field {field} of type {wanted}"


_SHAPES: dict[type, str] = {yaml.SequenceNode: "a list", yaml.MappingNode: "a map"}
_WANTED = {
    "[]string": "a list",
    "bool": "true or false",
    "time.Duration": "a time such as 5s",
    **dict.fromkeys(("int", "int64"), "a whole number"),
    **dict.fromkeys(("uint", "uint32", "uint64"), "a whole number, 0 or more"),
}

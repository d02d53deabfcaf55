"""Parses YAML as etcd does, keeps line numbers, and explains syntax errors in plain words.

The document is loaded as nodes instead of Python objects. A node keeps its line number and its
original text, so `name: 010` yields the name "010" and not the number 8.

Source: spec/v2/config.md section 3.
"""

import re
from typing import Any

import yaml

from etcdpy.server.settings.yaml_encoding import INVALID_YAML, WRONG_TYPE, ConfigFileError

FLOAT = r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?"
#: A key whose colon is not followed by a space, so that YAML reads key and value as one word.
_MISSING_SPACE = re.compile(r"^[ -]*[A-Za-z][\w-]*:[^\s/]", re.MULTILINE)
#: Fragments of libyaml's error messages, and the likely cause of each.
_CAUSES = {
    "mapping values are not allowed": "the line has a second `: `, or is indented more than"
    " the previous line",
    "did not find expected key": "the indentation differs from the previous lines, or a quote is"
    " not closed",
    "could not find expected ':'": "expected `key: value`, with a space after the colon",
    "found unexpected end of stream": "a quote opened here is not closed (“ and ” do not count)",
    "did not find expected node content": "a bracket on this line is unmatched",
    "did not find expected ',' or": "a bracket on this line is unmatched",
    "expected alphabetic or numeric character": "a value that begins with * or & needs quotes",
    "found undefined alias": "a value that begins with * needs quotes",
    "expected <document start>": "the line is indented less than the first one",
    "found unknown escape character": "invalid escape in double quotes: use single quotes",
    "control characters are not allowed": "the line contains a control character",
}
#: libyaml detects these errors at the end of a construct; we report the line where it starts.
_UNCLOSED_CONSTRUCT_ERRORS = (
    "unexpected end of stream",
    "expected node content",
    "expected ',' or",
    "expected ':'",
)
_TAGS = ("null", "bool", "int", "float", "str", "seq", "map")
_JSON_TYPES = {"bool": "bool", "int": "number", "float": "number", "seq": "array", "map": "object"}

#: Resolves scalars as Go's decoder does: no dates, no base 60, and `1e3` is a number. Uses libyaml
#: if PyYAML has it, because etcd's error messages come from libyaml.
_Loader: Any = type(
    "_Loader",
    (getattr(yaml, "CSafeLoader", yaml.SafeLoader),),
    {"yaml_implicit_resolvers": {}},
)
for _tag, _pattern in (
    ("null", r"~|null|Null|NULL|"),
    ("bool", r"yes|Yes|YES|no|No|NO|true|True|TRUE|false|False|FALSE|on|On|ON|off|Off|OFF"),
    ("int", r"[-+]?(?:0b[01_]+|0x[0-9a-fA-F_]+|0[0-7_]*|[1-9][0-9_]*)"),
    ("float", FLOAT),
    ("merge", "<<"),
):
    _Loader.add_implicit_resolver(f"tag:yaml.org,2002:{_tag}", re.compile(f"(?:{_pattern})$"), None)


def line_of(node: yaml.Node) -> int:
    """Return the 1-based line on which a node starts."""
    return int(node.start_mark.line) + 1


def tag_of(node: yaml.Node) -> str:
    """Return a node's type as Go sees it: `null`, `bool`, `int`, `float`, `str`, `seq` or `map`.

    Raises: ConfigFileError for any other tag, such as an application-specific one.
    """
    tag = str(node.tag).removeprefix("tag:yaml.org,2002:")
    if tag not in _TAGS:
        problem = f"could not determine a constructor for the tag '{node.tag}'"
        raise ConfigFileError(
            line_of(node), f"the tag {tag} is not supported", INVALID_YAML + problem
        )
    return tag


def json_type(node: yaml.Node) -> str:
    """Return the JSON name of a node's type."""
    return _JSON_TYPES.get(tag_of(node), "string")


def parse(text: str) -> list[yaml.MappingNode | None]:
    """Return the YAML documents with their merge keys resolved. An empty one is None.

    Raises: ConfigFileError, with the line that libyaml reports.
    """
    loader = _Loader(text)
    roots = []
    try:
        while loader.check_node():
            root = loader.get_node()
            for node in _maps(root):
                _merge(loader, node)
            roots.append(root)
    except yaml.MarkedYAMLError as error:
        raise _explain(error, text) from None
    except yaml.reader.ReaderError as error:
        line = text.encode()[: int(error.position)].count(b"\n") + 1
        reason = str(error.reason)
        raise ConfigFileError(line, _CAUSES.get(reason, reason), INVALID_YAML + reason) from None
    finally:
        loader.dispose()
    return [_as_map(root) for root in roots]


def _merge(loader: Any, node: yaml.MappingNode) -> None:
    """Resolve a map's merge keys. A merged value that the map overrides is no duplicate."""
    own_entries = list(node.value)
    own_names = [key.value for key, _ in own_entries]
    loader.flatten_mapping(node)
    for entry in list(node.value):
        key, value = entry
        is_overridden = entry not in own_entries and key.value in own_names
        if is_overridden and not isinstance(value, yaml.MappingNode):  # two maps are combined
            node.value.remove(entry)


def _as_map(root: yaml.Node) -> yaml.MappingNode | None:
    """Return a document's map, or None if it is empty. Raises: ConfigFileError."""
    if tag_of(root) == "null":
        return None
    if not isinstance(root, yaml.MappingNode):
        cause = _CAUSES["could not find expected ':'"]
        etcd_message = f"{WRONG_TYPE}{json_type(root)} into Go value of type embed.configYAML"
        raise ConfigFileError(line_of(root), cause, etcd_message)
    return root


def _maps(root: yaml.Node) -> list[yaml.MappingNode]:
    """Return the top-level map and the maps directly inside it."""
    if not isinstance(root, yaml.MappingNode):
        return []
    return [root, *(inner for _, inner in root.value if isinstance(inner, yaml.MappingNode))]


def _explain(error: yaml.MarkedYAMLError, text: str) -> ConfigFileError:
    problem = str(error.problem)
    marks = [mark for mark in (error.problem_mark, error.context_mark) if mark is not None]
    is_unclosed = any(part in problem for part in _UNCLOSED_CONSTRUCT_ERRORS)
    # The context's mark, which is last, is where the unclosed construct starts.
    mark = marks[-1] if is_unclosed else marks[0]
    lines = text.split("\n")[: mark.line + 1]
    while len(lines) > 1 and not lines[-1].strip():  # report the last line that is not blank
        lines.pop()
    here = lines[-1]
    line = len(lines)
    cause = next(
        (message for part, message in _CAUSES.items() if part in problem), "invalid YAML syntax"
    )
    if "cannot start any token" in problem:
        indentation = here.removesuffix(here.lstrip())
        if "\t" in indentation:
            cause = "the line is indented with a tab: use spaces"
        else:
            cause = f"a value that begins with {here[mark.column : mark.column + 1]} needs quotes"
    elif glued := _MISSING_SPACE.search("\n".join(lines)):
        line = text.count("\n", 0, glued.end()) + 1
        cause = "a space is missing after the colon"
    return ConfigFileError(line, cause, f"{INVALID_YAML}{_etcd_line_prefix(error)}{problem}")


def _etcd_line_prefix(error: yaml.MarkedYAMLError) -> str:
    """Return the `line N: ` prefix of etcd's message, which is 1-based only for scanner errors."""
    marks = (error.problem_mark, error.context_mark)
    line = next((mark.line for mark in marks if mark is not None and mark.line), 0)
    if line and isinstance(error, yaml.scanner.ScannerError):
        line += 1
    return f"line {line}: " if line else ""

"""YAML as etcd reads it, with the line of each value; what is no YAML is said in plain words.

The document is taken as nodes, not as objects: a node has its line, and the text as it was written,
so that `name: 010` is a name and not an 8.
Source: spec/v2/config.md section 3.
"""

import logging
import re
from typing import Any

import yaml

from etcdpy.settings.yaml_encoding import NO_YAML, WRONG_TYPE, ConfigFileError

log = logging.getLogger("etcdpy.etcdmain")

FLOAT = r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?"
#: A colon that is followed by its value at once, which makes it a part of one long word.
_NO_BLANK = re.compile(r"^[ -]*[A-Za-z][\w-]*:[^\s/]", re.MULTILINE)
#: What libyaml says, and what has happened then.
_CAUSES = {
    "mapping values are not allowed": "there is a second `: `, or the line is indented further than"
    " the one before",
    "did not find expected key": "the line is indented otherwise than those before, or a quote is"
    " not closed",
    "could not find expected ':'": "there is no `key: value`, with a blank after the colon",
    "found unexpected end of stream": "a quote is opened here and not closed; “ and ” close none",
    "did not find expected node content": "a bracket here has no counterpart",
    "did not find expected ',' or": "a bracket here has no counterpart",
    "expected alphabetic or numeric character": "a value that begins with * or & needs quotes",
    "found undefined alias": "a value that begins with * needs quotes",
    "expected <document start>": "the line is indented less than the first one",
    "found unknown escape character": "a backslash in double quotes: use single ones",
    "control characters are not allowed": "there is a control character",
}
#: These are found at the end of what begins at the line that is to be named.
_OPEN = ("unexpected end of stream", "expected node content", "expected ',' or", "expected ':'")
_TAGS = ("null", "bool", "int", "float", "str", "seq", "map")
_JSON_TYPES = {"bool": "bool", "int": "number", "float": "number", "seq": "array", "map": "object"}

#: YAML's scalars as Go's decoder resolves them: no dates, no base 60, `1e3` is a number.  Built
#: on libyaml where PyYAML has it: etcd's refusals are libyaml's.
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
    """Return the line in which a node begins, from 1."""
    return int(node.start_mark.line) + 1


def tag_of(node: yaml.Node) -> str:
    """Return what a node is for Go's decoder: `null`, `bool`, `int`, `float`, `str`, `seq`, `map`.

    Raises: FileProblem for what only a program could make of it.
    """
    tag = str(node.tag).removeprefix("tag:yaml.org,2002:")
    if tag not in _TAGS:
        problem = f"could not determine a constructor for the tag '{node.tag}'"
        raise ConfigFileError(line_of(node), f"{tag} stands for nothing here", NO_YAML + problem)
    return tag


def json_type(node: yaml.Node) -> str:
    """Return what JSON calls the type of a node."""
    return _JSON_TYPES.get(tag_of(node), "string")


def parse(text: str) -> yaml.MappingNode | None:
    """Return the first document, merged with what it refers to; None if it is empty.

    Raises: FileProblem, with the line that libyaml names.
    """
    loader = _Loader(text)
    try:
        root = loader.get_node() if loader.check_node() else None
        for node in _maps(root):
            loader.flatten_mapping(node)
        if loader.check_node():
            log.warning("the configuration file has a second document, after `---`: it is ignored")
    except yaml.MarkedYAMLError as error:
        raise _explain(error, text) from None
    except yaml.reader.ReaderError as error:
        line = text.encode()[: int(error.position)].count(b"\n") + 1
        reason = str(error.reason)
        raise ConfigFileError(line, _CAUSES.get(reason, reason), NO_YAML + reason) from None
    finally:
        loader.dispose()
    if root is None or tag_of(root) == "null":
        return None
    if not isinstance(root, yaml.MappingNode):
        cause = _CAUSES["could not find expected ':'"]
        etcds = f"{WRONG_TYPE}{json_type(root)} into Go value of type embed.configYAML"
        raise ConfigFileError(line_of(root), cause, etcds)
    return root


def _maps(root: yaml.Node | None) -> list[yaml.MappingNode]:
    """Return the document's map, and the maps in it: no setting is deeper."""
    if not isinstance(root, yaml.MappingNode):
        return []
    return [root, *(inner for _, inner in root.value if isinstance(inner, yaml.MappingNode))]


def _explain(error: yaml.MarkedYAMLError, text: str) -> ConfigFileError:
    problem = str(error.problem)
    marks = [mark for mark in (error.problem_mark, error.context_mark) if mark is not None]
    is_open = any(part in problem for part in _OPEN)
    mark = marks[-1 if is_open else 0]
    lines = text.split("\n")[: mark.line + 1]
    while len(lines) > 1 and not lines[-1].strip():  # found at the end of all: nobody looks there
        lines.pop()
    here, line = lines[-1], len(lines)
    cause = next(
        (words for part, words in _CAUSES.items() if part in problem), "it is no YAML here"
    )
    if "cannot start any token" in problem:
        if "\t" in here[: len(here) - len(here.lstrip())]:
            cause = "the line is indented with a tab: use blanks"
        else:
            cause = f"a value that begins with {here[mark.column : mark.column + 1]} needs quotes"
    elif glued := _NO_BLANK.search("\n".join(lines)):
        line = text.count("\n", 0, glued.end()) + 1
        cause = "there is no blank after the colon"
    return ConfigFileError(line, cause, f"{NO_YAML}{_etcds_line(error)}{problem}")


def _etcds_line(error: yaml.MarkedYAMLError) -> str:
    """Return where it went wrong, counted as etcd counts: the scanner's lines from 1."""
    marks = (error.problem_mark, error.context_mark)
    line = next((mark.line for mark in marks if mark is not None and mark.line), 0)
    if line and isinstance(error, yaml.scanner.ScannerError):
        line += 1
    return f"line {line}: " if line else ""

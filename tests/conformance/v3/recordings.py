"""Reads recorded v3 scenarios, and converts between their JSON format and protobuf messages.

README.md describes the format. Sending the messages is left to the player.
"""

import hashlib
import json
import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

HERE = Path(__file__).parent
#: Longer byte strings are written as a length and a digest.
LONG_BYTES = 400

_REVISIONS = {"revision", "mod_revision", "create_revision", "compact_revision", "rev"}
_HEADER_IDS = {"cluster_id", "member_id", "raft_term"}
_RELATIVE = re.compile(r"r([+-]\d+)")


@dataclass(frozen=True, slots=True)
class Scenario:
    """Steps that begin with an empty store; `about` is its first line."""

    about: dict[str, Any]
    steps: list[dict[str, Any]] = field(default_factory=list)

    @property
    def name(self) -> str:
        return str(self.about["scenario"])


def scenarios(*files: str) -> Iterator[Scenario]:
    """Yield the scenarios in these files, which are named without their extension."""
    for name in files:
        found: list[Scenario] = []
        for line in (HERE / f"{name}.jsonl").read_text().splitlines():
            data = json.loads(line)
            if "scenario" in data:
                found.append(Scenario(data))
            else:
                found[-1].steps.append(data)
        yield from found


class Script:
    """The state of one running scenario: its base revision and its saved values.

    With `is_absolute`, the recording has the revisions of a new server, which start at 1. They are
    shifted when the server is not new.
    """

    def __init__(self, base: int = 1, *, is_absolute: bool = False) -> None:
        self.base = base
        self.is_absolute = is_absolute
        self._ahead = base - 1 if is_absolute else 0
        self.saved: dict[str, Any] = {}
        self.auth_changes = 0  # changes to users and roles before the scenario

    def fill(self, message: Message, data: dict[str, Any], number: int | None = None) -> Message:
        """Set the fields that `data` names; `number` is that of a repeated item."""
        for name, value in data.items():
            descriptor: Any = message.DESCRIPTOR.fields_by_name[name]
            target = getattr(message, name)
            if descriptor.is_repeated:
                items = [(item, number) for item in value]
                if isinstance(value, dict):
                    items = [(value["item"], each) for each in range(value["times"])]
                for item, each in items:
                    if descriptor.type == FieldDescriptor.TYPE_MESSAGE:
                        self.fill(target.add(), item, each)
                    else:
                        target.append(self._scalar(descriptor, item, each))
            elif descriptor.type == FieldDescriptor.TYPE_MESSAGE:
                target.SetInParent()
                self.fill(target, value, number)
            else:
                setattr(message, name, self._scalar(descriptor, value, number))
        return message

    def text(self, value: Any, number: int | None = None) -> str:
        """Return a string from the scenario with its placeholders filled in."""
        if isinstance(value, dict):
            part, times = value["repeat"]
            return self.text(part, number) * int(times)
        text = re.sub(r"\$\{(\w+)\}", lambda match: str(self.saved[match[1]]), str(value))
        if number is not None:
            text = text.replace("{i}", str(number)).replace("{i4}", f"{number:04}")
        return text

    def _scalar(self, descriptor: Any, value: Any, number: int | None) -> Any:
        if descriptor.type == FieldDescriptor.TYPE_BYTES:
            return self.text(value, number).encode("latin-1")
        if descriptor.type == FieldDescriptor.TYPE_STRING:
            return self.text(value, number)
        if not isinstance(value, str):
            is_revision = descriptor.name.endswith("revision") and value > 0
            return value + self._ahead if is_revision else value
        if descriptor.type == FieldDescriptor.TYPE_ENUM:
            return descriptor.enum_type.values_by_name[value].number
        if relative := _RELATIVE.fullmatch(value):
            return self.base + int(relative[1])
        return int(self.text(value, number))

    def show(
        self, message: Message, mask: Collection[str] = (), sort: Collection[str] = ()
    ) -> dict[str, Any]:
        """Return a message in the format of the recordings."""
        shown: dict[str, Any] = {}
        descriptors: Any = message.DESCRIPTOR.fields
        for descriptor in descriptors:
            name = descriptor.name
            value = getattr(message, descriptor.name)
            is_message = descriptor.type == FieldDescriptor.TYPE_MESSAGE
            if descriptor.is_repeated:
                values = [
                    self.show(each, mask, sort) if is_message else self._value(descriptor, each)
                    for each in value
                ]
                if values:
                    shown[name] = sorted(values, key=json.dumps) if name in sort else values
            elif is_message:
                if message.HasField(name):
                    shown[name] = self._header(self.show(value, mask, sort))
            elif name == "authRevision":
                shown[name] = value - self.auth_changes
            elif message.HasField(name) if descriptor.has_presence else value:
                shown[name] = self._value(descriptor, value)
            if name in mask and name in shown:
                shown[name] = f"{len(shown[name])} items" if descriptor.is_repeated else "*"
        return shown

    @staticmethod
    def _header(shown: dict[str, Any]) -> Any:
        """Return a complete header as its revision, and any other header unchanged."""
        return shown.get("revision", "*") if set(shown) >= _HEADER_IDS else shown

    def _value(self, descriptor: Any, value: Any) -> Any:
        if descriptor.type == FieldDescriptor.TYPE_ENUM:
            known = descriptor.enum_type.values_by_number.get(value)
            return known.name if known else value
        if isinstance(value, bool):
            return value
        if descriptor.type == FieldDescriptor.TYPE_BYTES:
            if len(value) > LONG_BYTES:
                return {"length": len(value), "sha1": hashlib.sha1(value).hexdigest()}
            value = value.decode("latin-1")
        if descriptor.name in _HEADER_IDS:
            return "*"
        if descriptor.name in _REVISIONS and value > 0:
            return value - self._ahead if self.is_absolute else f"r{value - self.base:+d}"
        return self._unsaved(value)

    def _unsaved(self, value: Any) -> Any:
        """Replace saved values by their names. IDs inside keys are hexadecimal."""
        for name, saved in self.saved.items():
            if value and value == saved:
                return f"${{{name}}}"
            if isinstance(value, str) and isinstance(saved, int) and saved > 0xFFFF:
                value = value.replace(f"{saved:x}", f"${{{name}:x}}")
        return value

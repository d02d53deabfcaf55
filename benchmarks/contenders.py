"""The servers that a run compares: etcdpy, etcd, and optionally a compiled build or release."""

from dataclasses import dataclass
from pathlib import Path

from tests.harness.process import ROOT, Kind

COMPILED = "compiled"
RELEASE = "release"
#: The columns of the published tables, by the name of their server.
BUILDS = {COMPILED: "Package", "etcdpy": "Pure Python"}


@dataclass(frozen=True, slots=True)
class Contender:
    """A server, and the name under which its samples are saved."""

    name: str
    kind: Kind
    sources: Path = ROOT  # where etcdpy is imported from, or an unpacked package

    @property
    def is_checkout(self) -> bool:
        """Whether it is a build of today's sources."""
        return self.kind is Kind.ETCDPY and self.name != RELEASE

"""Rewrites the generated files that are out of date, and prints their paths."""

from tools.generate_pb import generate
from tools.generate_pb.schema import ROOT

for path, text in generate().items():
    if not path.exists() or path.read_text() != text:
        path.write_text(text)
        print(path.relative_to(ROOT))

"""The manual's recipe for renaming a v2 directory deletes no key that it has not copied."""

import pytest

from tests.examples.reader import MARKS, Reader, machine, reader
from tests.style.console_blocks import examples
from tests.style.files import ROOT

__all__ = ["machine", "reader"]  # fixtures

pytestmark = [pytest.mark.slow, *MARKS]


def test_it_stops_at_a_hidden_key_and_moves_one_that_is_named(reader: Reader) -> None:
    commands = [example.command for example in examples(ROOT / "docs/guides/etcdctl.md")]
    (recipe,) = (command for command in commands if "--dest-prefix /store/" in command)
    recipe = f"export ETCDCTL_API=2\n{recipe.rstrip()} || echo stopped"
    reader.put("/site/db/host", "db1")
    reader.put("/site/db/_token", "secret")

    output = reader.run(recipe)
    assert reader.curl("$raw/site/db/_token") == "secret"
    assert "/site/db/ was not removed, because it has hidden" in output
    assert output.endswith("stopped\n")

    reader.run(recipe.replace("export /site", "export /site --hidden /site/db/_token"))
    assert reader.curl("$raw/store/db/_token $raw/store/db/host") == "secretdb1"

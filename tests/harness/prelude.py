"""A server whose interpreter runs a few statements first, to inject a fault or shrink a limit."""

import sys
from textwrap import dedent

from tests.harness.process import Kind, Member


def with_prelude(prelude: str, module: str = "etcdpy") -> list[str]:
    """Return what stands for `python -m module`, with `prelude` run before it."""
    run = f"import runpy; runpy.run_module({module!r}, run_name='__main__', alter_sys=True)"
    return [sys.executable, "-c", f"{dedent(prelude)}\n{run}"]


class PreludeMember(Member):
    """A member that runs `prelude` at each start."""

    prelude = ""

    def arguments(self) -> list[str]:
        return [*with_prelude(self.prelude), *super().arguments()[len(Kind.ETCDPY.command()) :]]

"""Runs Python statements before a server starts, to inject a fault or lower a limit."""

import sys
from textwrap import dedent

from tests.harness.process import Kind, Member


def with_prelude(prelude: str, module: str = "etcdpy") -> list[str]:
    """Return a replacement for `python -m module` that runs `prelude` first."""
    run = f"import runpy; runpy.run_module({module!r}, run_name='__main__', alter_sys=True)"
    return [sys.executable, "-c", f"{dedent(prelude)}\n{run}"]


class PreludeMember(Member):
    """A member that runs `prelude` at each start."""

    prelude = ""

    def arguments(self) -> list[str]:
        return [*with_prelude(self.prelude), *super().arguments()[len(Kind.ETCDPY.command()) :]]

"""Our etcdctl for the v2 API, where the tests have etcd's."""

import sys
import tempfile

from etcdpy.ctl.v2.etcdctl import main
from tests.conformance.test_etcdctl import Ctl, Outcome
from tests.ctl.here import run


class OurCtl(Ctl):
    """Runs in this process, but for what goes on in the background."""

    program = (sys.executable, "-m", "etcdpy.ctl")

    def run(self, *arguments: str, stdin: str = "") -> Outcome:
        words = self.words(*arguments)[len(self.program) :]
        code, *written = run(words, self.environment, stdin.encode(), tempfile.gettempdir(), main)
        return Outcome(code, *(text.decode("utf-8", "surrogateescape") for text in written))

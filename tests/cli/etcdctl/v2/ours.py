"""Our etcdctl for the v2 API, where the tests have etcd's."""

import sys
import tempfile

from etcdpy.cli.etcdctl.v2.etcdctl import main
from tests.cli.etcdctl.here import run
from tests.conformance.test_etcdctl import Ctl, Outcome


class OurCtl(Ctl):
    """Runs in this process, but for what goes on in the background."""

    program = (sys.executable, "-m", "etcdpy.cli.etcdctl")

    def run(self, *arguments: str, stdin: str = "") -> Outcome:
        words = self.words(*arguments)[len(self.program) :]
        code, *written = run(words, self.environment, stdin.encode(), tempfile.gettempdir(), main)
        return Outcome(code, *(text.decode("utf-8", "surrogateescape") for text in written))

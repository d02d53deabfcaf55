"""Long timeouts for etcdctl, whose defaults of two and five seconds expire on a busy machine.

Commands that run in the test process or are forked from a template have them by default, and a
timeout that the test gives still applies. Other programs need `PATIENT_FLAGS` or
`PATIENT_VARIABLES`.
"""

from contextlib import AbstractContextManager
from unittest import mock

from etcdpy.cli.common.flags import Options
from tests.harness.deadlines import DEADLINE_S

#: The timeout flags of each API version. The last is the one that only this version has.
_NAMES = {"2": ("timeout", "total-timeout"), "3": ("dial-timeout", "command-timeout")}
_LONG = f"{DEADLINE_S:g}s"
PATIENT_FLAGS = {api: tuple(f"--{one}={_LONG}" for one in names) for api, names in _NAMES.items()}
#: Only the v3 commands read these.
PATIENT_VARIABLES = {f"ETCDCTL_{one.upper().replace('-', '_')}": _LONG for one in _NAMES["3"]}


def long_defaults() -> AbstractContextManager[object]:
    """Lengthen the default timeouts in this process.

    Flags would not do, because some commands act differently when a timeout is given.
    """
    usual = Options.number

    def number(options: Options, name: str) -> int:
        is_timeout = any(name in names and names[-1] in options.flags for names in _NAMES.values())
        if is_timeout and name not in options.given:
            return int(DEADLINE_S * 1e9)
        return usual(options, name)

    return mock.patch.object(Options, "number", number)

"""Notes: what clients write into the ledger, the machine that is not done with a command at once.

It stands for a second state machine under the same log: that one waits for the other, and that both
survive what happens to a member, is all that is looked at here.
"""

from etcdpy.base.errors import EtcdError
from etcdpy.base.levels import V3
from tests.cluster.apply.ledger import Note, Written
from tests.simulation.member import SimulatedMember
from tests.simulation.violation import Violation

ACKNOWLEDGED = "a note that is acknowledged is there"


class Notes:
    """All clients of the ledger in one run."""

    def __init__(self, turns_max: int) -> None:
        self._turns_max = turns_max
        self._count = 0
        self._acknowledged: dict[int, bytes] = {}  # how many there were then -> the last one

    def write(self, member: SimulatedMember, number: int) -> None:
        """Have `member` write another note, if this run has any."""
        if not self._turns_max or not member.level.has(V3):
            return
        self._count += 1
        text = b"%d" % self._count

        def answered(outcome: int | EtcdError | None) -> None:
            assert not isinstance(outcome, EtcdError)  # no two texts are the same
            if outcome is not None:
                self._acknowledged[outcome] = text

        member.write_service_message(Note(1 + number % self._turns_max, text), answered)

    def read(self, member: SimulatedMember) -> None:
        """See whether a quorum read of `member` has all that is acknowledged now."""
        if not self._turns_max:
            return
        floor = max(self._acknowledged, default=0)

        def ready(_: int) -> None:
            count = len(member.ledger.notes)
            if count < floor:
                raise Violation(ACKNOWLEDGED, f"{member.id} reads {count} notes of {floor}")

        member.read(ready)

    def judge(self, notes: tuple[Written, ...]) -> None:
        """Compare what was acknowledged with what there is at the end."""
        for count, text in self._acknowledged.items():
            if len(notes) < count or notes[count - 1].text != text:
                raise Violation(ACKNOWLEDGED, f"note {count} was {text!r}, now there are {notes}")

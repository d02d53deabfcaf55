"""`Progress`: what one leader knows about the timeline that it ships to."""

from etcdpy.server.backup.shipping.inventory import Inventory
from etcdpy.server.backup.shipping.marks import Mark


class Progress:
    """The ends of the shipped log, and the newest checkpoint.

    Invariant: the target has every entry after `log_start` up to `log_end`.
    """

    def __init__(self, timeline: str, log_end: Mark, checkpoint: Mark | None) -> None:
        """The log after an existing checkpoint counts as complete until `note_gap` is called."""
        self.timeline = timeline
        self.log_start = log_end.log_index if checkpoint is None else 0
        self.log_end = log_end
        self.checkpoint = checkpoint
        self.log_bytes = 0  # shipped since the checkpoint
        #: The time at which the timeline ended when this leader found it, or 0 if it was empty.
        self.resumed_ms = 0 if checkpoint is None else log_end.time_ms
        self.inventory = Inventory()
        self.is_suspect = False  # the target needs an inspection at once
        self.is_overtaken = False  # the target has entries that this member lacks
        #: The newest state that a restore can reach. It stays behind while a checkpoint is missing.
        self.restorable: Mark | None = None
        self._update()

    @property
    def needs_checkpoint(self) -> bool:
        """Whether the end of the log cannot be restored without a new checkpoint."""
        return self.checkpoint is None or self.checkpoint.log_index < self.log_start

    def add_segment(self, end: Mark, size_bytes: int) -> None:
        """Record that the log has been shipped up to `end`."""
        self.log_end = end
        self.log_bytes += size_bytes
        self._update()

    def skip_to(self, mark: Mark) -> None:
        """Continue the log after `mark`, without the entries up to it."""
        self.log_start = mark.log_index
        self.log_end = mark

    def note_gap(self, index: int) -> None:
        """Record that the target lacks the entry at `index`, or may lack it."""
        self.log_start = max(self.log_start, index)
        self.restorable = self.checkpoint

    def set_checkpoint(self, mark: Mark | None) -> None:
        """Record a new checkpoint, or with None that the newest one has become unusable."""
        self.checkpoint = self.restorable = mark
        self._update()

    def note_loss(self) -> None:
        """Record that the newest checkpoint is unusable. The log may have been lost with it."""
        self.note_gap(self.log_end.log_index)
        self.set_checkpoint(None)

    def _update(self) -> None:
        if self.checkpoint is None:
            return
        if self.needs_checkpoint:
            # A gap separates the end of the log from the checkpoint.
            self.restorable = max(self.checkpoint, self.restorable or self.checkpoint)
        else:
            self.restorable = max(self.checkpoint, self.log_end)

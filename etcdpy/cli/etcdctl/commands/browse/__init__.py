"""Extensions for browsing keys: `ls`, `count`, `du`, `history`, `diff` and `get --tree`."""

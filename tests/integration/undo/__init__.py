"""Undoes drawn accidents with the commands that `etcdpy backup log` lists, and checks the result.

`programs` and `accidents` write a history in virtual time. `history` applies it twice, with and
without the accidents, and ships the former. `checking` starts a member from that backup, and runs
the commands of the accidents' directories. `oracle` judges their output and the member's keys.

A seed fails if:

- A damaged key that could be restored has no line, or a line's count is not what its command
  changes.
- A key is skipped for a reason that the test's own record of the requests does not confirm, or
  `--all` lifts the wrong skips.
- A program's request is reverted although the rule of an undo protects it.
- A key differs from the history without the accidents, other than by a revoked lease, and the
  output does not name it.

The test draws no Kubernetes objects, and does not list the backup again after an undo.
"""

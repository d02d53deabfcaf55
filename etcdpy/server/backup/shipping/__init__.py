"""The member's side of continuous backup. `shipper.Shipper` is the main object.

Every member records when it applied its entries (`marks`) and holds back log compaction. While it
is the leader, it runs a `session`: that finds the end of the timeline (`resuming`), ships the log
(`segments`), and beside it uploads checkpoints (`checkpoints`, `upload`) and removes what has
expired (`pruning`, `retention`).

The target is not trusted to keep what it was given. The session lists what the newest state needs
(`inspecting`) and reads it back (`verifying`). A new checkpoint replaces whatever is lost.

Nothing here runs on the path of a request, and no failure here stops the member. All I/O runs in
three daemon threads, for which the member never waits without a time limit.
"""

"""The member's side of continuous backup. `shipper.Shipper` is the main object.

Every member records when it applied its entries (`marks`) and holds back log compaction. While it
is the leader, it runs a `session`: that finds the end of the timeline (`resuming`), ships the log
(`segments`), and beside it uploads checkpoints (`checkpoints`, `upload`) and removes what has
expired (`retention`).

Nothing here runs on the path of a request, and no failure here stops the member. All I/O runs in
two daemon threads, for which the member never waits without a time limit.
"""

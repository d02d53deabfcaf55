"""The Watch service: streams, event delivery and backpressure for slow clients.

A watcher has a position in the history, and only a limited buffer (`subscription`). A *synced*
watcher is notified once per applied batch of entries (`dispatcher`). If a client stops reading, its
stream is *blocked* and buffers the events of its watches (`blocked`). A watcher becomes *unsynced*
if that buffer is full, or if events arrive faster than they can be sent. It then reads many
revisions at once from the history, or is cancelled if they were compacted.

Deliveries are queued fairly, and each stream keeps its order (`lanes`). No limit in `memory` makes
a watcher miss an event. A header never has a revision up to which events are still to come.
"""

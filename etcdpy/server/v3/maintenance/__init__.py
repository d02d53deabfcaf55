"""The Maintenance service: status, alarms, hashes, snapshots and the corruption check."""

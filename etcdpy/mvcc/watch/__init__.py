"""Matches changes to watchers and encodes their events. The entry point is `hub.WatchHub`."""

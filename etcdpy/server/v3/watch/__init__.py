"""The Watch service: streams, event delivery and backpressure for slow clients."""

"""The HTTP/2 wire format: frames, HPACK and header blocks."""

"""JSON that matches Go's encoding/json byte for byte: `writer`, `reader` and struct `fields`."""

"""The HTTP/2 wire format, without I/O and without gRPC.

`frames` encodes frames. `hpack`, `huffman` and `header_blocks` decode headers, and `translation`
converts them to and from HTTP/1. `rate_limit` protects a server from floods of control frames. The
connections that use these modules are in `http.grpc`.
"""

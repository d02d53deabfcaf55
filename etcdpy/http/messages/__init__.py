"""The parts of a request and of a response, with Go's rules and error texts. Nothing here does I/O.

`request_head`, `target`, `form` and `body_buffer` read the headers, the path, the parameters and
the body. `wire` encodes a response.
"""

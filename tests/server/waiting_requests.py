"""One v2 request of each kind that waits for the quorum."""

from tests.harness.raw_http import FORM_HEAD, request

JSON_HEAD = b"Content-Type: application/json\r\n"
REQUESTS = [
    request(b"GET", b"/v2/keys/a", is_last=False),
    request(b"GET", b"/v2/keys/a", is_last=False) * 2,
    request(b"HEAD", b"/v2/keys/a"),
    request(b"GET", b"/v2/keys/?recursive=true&quorum=true"),
    request(b"GET", b"/v2/keys/a?after=1"),
    request(b"PUT", b"/v2/keys/a", FORM_HEAD, b"value=1"),
    request(b"POST", b"/v2/keys/queue", FORM_HEAD, b"value=1"),
    request(b"DELETE", b"/v2/keys/a"),
    request(b"GET", b"/v2/raw/a"),
    request(b"PUT", b"/v2/raw/a", b"", b"1"),
    request(b"PUT", b"/v2/auth/roles/a", JSON_HEAD, b'{"role": "a"}'),
]

"""Fragments of HTTP requests, and random damage made from them."""

import random

PIECES = (
    b"GET",
    b"PUT",
    b"POST",
    b"OPTIONS",
    b"CONNECT",
    b"foo",
    b" ",
    b"/",
    b"/v2/keys",
    b"/v2/keys/a",
    b"//",
    b"/..",
    b"%",
    b"%zz",
    b"%00",
    b"?",
    b"&",
    b";",
    b"=",
    b"*",
    b"http://",
    b"wait=true",
    b"ttl=1",
    b"value=1",
    b" HTTP/1.1",
    b" HTTP/1.0",
    b" HTTP/9.9",
    b"\r\n",
    b"\r\n\r\n",
    b"\n",
    b"\x00",
    b"\xff",
    b"Host: x\r\n",
    b"Content-Length: 5\r\n",
    b"Content-Length: 99999999999999999999\r\n",
    b"Transfer-Encoding: chunked\r\n",
    b"Content-Type: application/x-www-form-urlencoded\r\n",
    b"Content-Type: a/b; c\r\n",
    b"Expect: 100-continue\r\n",
    b"Expect: x\r\n",
    b"Upgrade: websocket\r\n",
    b"Connection: upgrade\r\n",
    b"Connection: close\r\n",
    b"5\r\nvalue\r\n",
    b"0\r\n\r\n",
    b"ffffffffffffffff\r\n",
)


def mutate(data: bytes, rng: random.Random) -> bytes:
    """Return `data` with a few bytes changed, removed or inserted."""
    text = bytearray(data)
    for _ in range(rng.randrange(1, 4)):
        position = rng.randrange(len(text) + 1)
        edit = rng.randrange(3)
        if edit == 0:
            text[position:position] = rng.choice(PIECES)
        elif edit == 1:
            del text[position : position + rng.randrange(1, 9)]
        else:
            text[position : position + 1] = bytes([rng.randrange(256)])
    return bytes(text)

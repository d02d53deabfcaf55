"""The security headers of the console's responses, as complete header lines."""

from typing import Final

from etcdpy.http.messages import wire

_PAGE_POLICY: Final = (
    b"default-src 'none'",
    b"script-src 'self'",
    b"style-src 'self'",
    b"img-src 'self'",
    b"font-src 'self'",
    b"connect-src 'self'",
    b"base-uri 'none'",
    b"form-action 'none'",  # a login form whose script failed must not put a password in a URL
    b"frame-ancestors 'none'",
    # With no policy allowed, the browser rejects every attempt to parse a string as HTML or code.
    b"require-trusted-types-for 'script'",
    b"trusted-types 'none'",
)
_DATA_POLICY: Final = (
    b"default-src 'none'",
    b"base-uri 'none'",
    b"form-action 'none'",
    b"frame-ancestors 'none'",
    b"sandbox",
)


def _lines(policy: tuple[bytes, ...], caching: bytes) -> bytes:
    return (
        b"Content-Security-Policy: %b\r\n"
        b"Cache-Control: %b\r\n"
        b"Referrer-Policy: no-referrer\r\n"
        b"Cross-Origin-Opener-Policy: same-origin\r\n"
        b"Cross-Origin-Resource-Policy: same-origin\r\n"
        b"%b"
    ) % (b"; ".join(policy), caching, wire.NOSNIFF)


#: For the page and its files. The browser revalidates them, so an upgrade takes effect on reload.
PAGE_HEADERS: Final = _lines(_PAGE_POLICY, b"no-cache")
#: For API responses and errors, which must never be stored or rendered as a page.
API_HEADERS: Final = _lines(_DATA_POLICY, b"no-store")

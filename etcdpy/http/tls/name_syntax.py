"""The syntax of alternative names and name constraints, as Go's crypto/x509 checks it.

Source: RFC 5280 sections 4.2.1.6 and 4.2.1.10.
"""

import re

from etcdpy.base.go.urls import split_url

_LABEL = rb"[!-\-/-~]+"
_DOMAIN = re.compile(rb"(?:%s(?:\.%s)*)?" % (_LABEL, _LABEL))
_ATOM = rb"[\w!#$%&'*+/=?^`{|}~-]+"
#: Quoted local parts are not accepted: they have several spellings, which could evade an exclusion.
_MAILBOX = re.compile(rb"%s(?:\.%s)*@([^@]*)" % (_ATOM, _ATOM))


def is_domain(text: bytes) -> bool:
    """Return whether the text is empty, or labels of printable ASCII with no trailing dot."""
    return _DOMAIN.fullmatch(text) is not None


def is_domain_constraint(text: bytes) -> bool:
    """Like `is_domain`, but a leading dot is allowed."""
    return text != b"." and is_domain(text.removeprefix(b"."))


def find_mailbox_domain(text: bytes) -> bytes | None:
    """Return the domain of an email address, or None if the address is invalid."""
    mailbox = _MAILBOX.fullmatch(text)
    return mailbox[1] if mailbox and is_domain(mailbox[1]) else None


def parse_uri_host(text: bytes) -> bytes:
    """Return the host of a URI with its port; empty if it has none. Raises: ValueError."""
    host = split_url(text.decode("ascii"))[0].host.encode("ascii")
    if not is_domain(host):
        raise ValueError("invalid domain")
    return host


def is_network(value: bytes) -> bool:
    """Return whether the value is an IP address followed by a mask of leading ones."""
    size = len(value) // 2
    all_ones = (1 << (8 * size)) - 1
    host_bits = int.from_bytes(value[size:]) ^ all_ones
    # Adding 1 clears all host bits only if they form a single run of ones at the end.
    is_contiguous = (host_bits & (host_bits + 1)) == 0
    return len(value) in (8, 32) and is_contiguous  # IPv4 or IPv6

"""The name constraints and policy constraints that the CAs of a chain place on it.

A chain starts with the leaf and ends with the trusted certificate.
Source: RFC 5280 sections 4.2.1.10 and 6.1, as Go's crypto/x509 applies them: to alternative
names only, never to the subject.
"""

from collections.abc import Sequence

from etcdpy.base.go.addresses import is_ip
from etcdpy.http.tls.name_syntax import find_mailbox_domain, is_domain, parse_uri_host
from etcdpy.http.tls.x509 import Certificate, Name, NameKind

_ANY_POLICY = "2.5.29.32.0"
_MAPPED_IPV4 = bytes(10) + b"\xff\xff"


def has_permitted_names(chain: Sequence[Certificate]) -> bool:
    """Return whether each alternative name satisfies the constraints of all CAs above it."""
    return all(
        _is_permitted(name, authority)
        for at, authority in enumerate(chain)
        if authority.permitted or authority.excluded
        for certificate in chain[:at]
        for name in certificate.alternative_names
    )


def _is_permitted(name: Name, authority: Certificate) -> bool:
    if name.kind != NameKind.IP and _find_domain(name) is None:
        return False
    permitted = [subtree.value for subtree in authority.permitted if subtree.kind == name.kind]
    excluded = [subtree.value for subtree in authority.excluded if subtree.kind == name.kind]
    if permitted and not any(_is_within(name, constraint) for constraint in permitted):
        return False
    return not any(
        _is_within(name, constraint) or _covers(name, constraint) for constraint in excluded
    )


def _find_domain(name: Name) -> bytes | None:
    """Return the domain of a name, or None if it has no valid one."""
    if name.kind == NameKind.EMAIL:
        return find_mailbox_domain(name.value)
    if name.kind == NameKind.URI:
        authority = parse_uri_host(name.value)
        host = authority.rpartition(b":")[0] if b":" in authority else authority
        is_address = b":" in host or b"[" in host or is_ip(host.decode())
        return host if authority and is_domain(host) and not is_address else None
    return name.value if is_domain(name.value) else None


def _domain_of(name: Name) -> bytes:
    return (_find_domain(name) or b"").lower()


def _is_within(name: Name, constraint: bytes) -> bool:
    if name.kind == NameKind.IP:
        size = len(name.value)
        if name.value.startswith(_MAPPED_IPV4) != constraint[:size].startswith(_MAPPED_IPV4):
            return False  # Go does not count a mapped IPv4 address as part of an IPv6 network
        network = int.from_bytes(constraint[:size])
        mask = int.from_bytes(constraint[size:])
        differing_bits = (int.from_bytes(name.value) ^ network) & mask
        return len(constraint) == 2 * size and differing_bits == 0
    domain = _domain_of(name)
    if name.kind == NameKind.EMAIL and b"@" in constraint:
        local, _, host = constraint.rpartition(b"@")
        return name.value.rpartition(b"@")[0] == local and domain == host.lower()
    suffix = constraint.lower()
    if not suffix or suffix.startswith(b"."):
        return domain.endswith(suffix)
    return domain == suffix or domain.endswith(b"." + suffix)


def _covers(name: Name, constraint: bytes) -> bool:
    """Return whether a wildcard name could stand for the name in a constraint."""
    if name.kind == NameKind.IP or (name.kind == NameKind.EMAIL and b"@" in constraint):
        return False
    first, _, parent = _domain_of(name).partition(b".")
    _, _, constraint_parent = constraint.lower().partition(b".")
    return first.startswith(b"*") and bool(parent) and constraint_parent == parent


def has_valid_policies(chain: Sequence[Certificate]) -> bool:
    """Return whether some policy holds along the whole chain, if a CA in it requires that.

    The caller asks for no particular policy, so only the deepest level of the RFC's tree matters.
    """
    # Each counts down the certificates that remain before its constraint takes effect.
    explicit = mapping = inhibit_any = len(chain)
    valid = {_ANY_POLICY}
    has_tree = True
    for at in reversed(range(len(chain) - 1)):
        policies = chain[at].policies
        is_self_issued = at > 0 and chain[at].issuer == chain[at].subject
        named = policies.asserted - {_ANY_POLICY}
        kept = set(named) if _ANY_POLICY in valid else valid & named
        takes_any = _ANY_POLICY in policies.asserted and (inhibit_any > 0 or is_self_issued)
        valid = (kept | valid) if takes_any else kept
        if not is_self_issued:
            explicit -= 1
        if at == 0:
            return bool(valid) or (explicit > 0 and policies.require_explicit != 0)
        # Go reads the mappings only while they are allowed and each certificate has policies.
        has_tree = has_tree and bool(policies.asserted)
        if has_tree and mapping > 0 and any(_ANY_POLICY in pair for pair in policies.mappings):
            return False
        mapped = {new for old, new in policies.mappings if valid & {old, _ANY_POLICY}}
        valid -= {old for old, _ in policies.mappings}
        if mapping > 0:
            valid |= mapped
        if not is_self_issued:
            mapping = mapping - 1
            inhibit_any = inhibit_any - 1
        explicit = _lowered(explicit, policies.require_explicit)
        mapping = _lowered(mapping, policies.inhibit_mapping)
        inhibit_any = _lowered(inhibit_any, policies.inhibit_any)
    return True


def _lowered(count: int, limit: int | None) -> int:
    return count if limit is None else min(count, limit)

"""The fields of an X.509 certificate that chain verification reads.

`cryptography.x509` is not used here because it rejects encodings that real tools write, such as an
explicit `CA:FALSE`, which Go and OpenSSL accept. This parser also accepts an underscore in a
PrintableString, which Go does not. docs/guides/tls.md lists the differences from Go.
Source: RFC 5280 section 4; Go's crypto/x509 decides which extensions count as understood.
"""

import ipaddress
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from enum import IntEnum, StrEnum
from typing import NamedTuple

from etcdpy.base.go.addresses import canonical_ip, is_ip
from etcdpy.http.tls import name_syntax
from etcdpy.http.tls.certificates import CertificateNames
from etcdpy.http.tls.der import Element, Tag, expect, single

_COMMON_NAME = "2.5.4.3"
#: Encodings of the string types in a name, by tag: UTF8, Numeric, Printable, T61, IA5 and BMP.
_ENCODINGS = {12: "utf-8", 18: "ascii", 19: "ascii", 20: "latin-1", 22: "ascii", 30: "utf-16-be"}


class KeyUsage(StrEnum):
    """Extended key usages."""

    SERVER = "1.3.6.1.5.5.7.3.1"
    CLIENT = "1.3.6.1.5.5.7.3.2"
    ANY = "2.5.29.37.0"


class NameKind(IntEnum):
    """The kinds of alternative names that Go understands, by their tags."""

    EMAIL = 0x81
    DNS = 0x82
    URI = 0x86
    IP = 0x87


class _Id(StrEnum):
    """The extensions that may be marked critical."""

    KEY_USAGE = "2.5.29.15"
    ALTERNATIVE_NAMES = "2.5.29.17"
    BASIC_CONSTRAINTS = "2.5.29.19"
    NAME_CONSTRAINTS = "2.5.29.30"
    CRL_DISTRIBUTION_POINTS = "2.5.29.31"
    POLICIES = "2.5.29.32"
    POLICY_MAPPINGS = "2.5.29.33"
    POLICY_CONSTRAINTS = "2.5.29.36"
    EXTENDED_KEY_USAGE = "2.5.29.37"
    INHIBIT_ANY_POLICY = "2.5.29.54"


_AUTHORITY_KEY_ID = "2.5.29.35"
_NAME_KINDS = frozenset(NameKind)


class Name(NamedTuple):
    """An alternative name, or a name constraint; an IP constraint is an address and a mask."""

    kind: int
    value: bytes


class Policies(NamedTuple):
    """The certificate policies and their constraints; a count is None where it is not set."""

    asserted: frozenset[str]
    mappings: tuple[tuple[str, str], ...]  # the issuer's policy, then the subject's
    require_explicit: int | None
    inhibit_mapping: int | None
    inhibit_any: int | None


@dataclass(frozen=True, slots=True)
class Certificate:
    """A parsed certificate; nothing in it has been verified. Fields of bytes are DER."""

    der: bytes
    signed: bytes
    algorithm: Element
    signature: bytes
    issuer: bytes
    subject: bytes
    public_key: bytes
    not_before_s: float
    not_after_s: float
    names: CertificateNames
    alternative_names: tuple[Name, ...]
    usages: frozenset[str]  # empty allows every usage
    is_ca: bool
    can_sign: bool  # true for a CA or a version 1 certificate, unless its key usage forbids signing
    path_length_max: int | None
    permitted: tuple[Name, ...]
    excluded: tuple[Name, ...]
    policies: Policies
    issuer_of_issuer: bytes  # from the authority key identifier; empty if it is not named there
    has_unhandled_extension: bool

    def allows(self, usage: KeyUsage) -> bool:
        """Return whether the extended key usage permits this use."""
        return not self.usages or usage in self.usages or KeyUsage.ANY in self.usages


def parse_certificate(der: bytes) -> Certificate:
    """Parse one certificate. Raises: ValueError if it is malformed."""
    try:
        return _parse(der)
    except (IndexError, ValueError) as error:
        raise ValueError("x509: malformed certificate") from error


def _parse(der: bytes) -> Certificate:
    signed, algorithm, signature = single(der).children()
    fields = signed.children()
    version = 1
    if fields[0].tag == 0xA0:  # the optional version field, which counts from 0
        version = single(fields.pop(0).content).integer() + 1
    serial, signed_algorithm, issuer, validity, subject, public_key, *rest = fields
    expect(1 <= version <= 3 and signed_algorithm == algorithm)
    expect(signature.of(Tag.BIT_STRING)[:1] == b"\x00")
    not_before, not_after = validity.children()
    values, critical = _extensions(rest if version == 3 else [])

    def listed(oid: str) -> list[Element]:
        return single(values[oid]).children() if oid in values else []

    names = tuple(Name(name.tag, name.content) for name in listed(_Id.ALTERNATIVE_NAMES))
    names = tuple(name for name in names if name.kind in _NAME_KINDS)
    expect(all(name.kind == NameKind.IP or name.value.isascii() for name in names))
    for name in names:
        if name.kind == NameKind.URI:
            name_syntax.parse_uri_host(name.value)
    basic = {field.tag: field for field in listed(_Id.BASIC_CONSTRAINTS)}
    is_ca = Tag.BOOLEAN in basic and basic[Tag.BOOLEAN].boolean()
    subtrees = {field.tag: _subtrees(field) for field in listed(_Id.NAME_CONSTRAINTS)}
    permitted = subtrees.get(0xA0, ())
    excluded = subtrees.get(0xA1, ())
    expect(_Id.NAME_CONSTRAINTS not in values or bool(permitted or excluded))
    understood = set(_Id)
    if not names:
        understood.remove(_Id.ALTERNATIVE_NAMES)
    if any(subtree.kind not in _NAME_KINDS for subtree in permitted + excluded):
        understood.remove(_Id.NAME_CONSTRAINTS)
    issuer_fields = [field for field in listed(_AUTHORITY_KEY_ID) if field.tag == 0xA1]
    return Certificate(
        der=der,
        signed=signed.raw,
        algorithm=algorithm,
        signature=signature.content[1:],
        issuer=issuer.raw,
        subject=subject.raw,
        public_key=public_key.raw,
        not_before_s=_seconds(not_before),
        not_after_s=_seconds(not_after),
        names=_names(subject, names, serial.integer()),
        alternative_names=names,
        usages=frozenset(usage.oid() for usage in listed(_Id.EXTENDED_KEY_USAGE)),
        is_ca=is_ca,
        can_sign=_may_sign(values.get(_Id.KEY_USAGE)) and (is_ca or version < 3),
        path_length_max=_count(basic.get(Tag.INTEGER)),
        permitted=permitted,
        excluded=excluded,
        policies=_policies(values),
        issuer_of_issuer=issuer_fields[0].children(0xA1)[0].content if issuer_fields else b"",
        has_unhandled_extension=not critical <= understood,
    )


def _extensions(fields: list[Element]) -> tuple[dict[str, bytes], set[str]]:
    """Return the extension values by identifier, and the identifiers of the critical extensions."""
    values: dict[str, bytes] = {}
    critical = set()
    for field in fields:
        if field.tag != 0xA3:  # only field [3] holds the extensions
            continue
        for extension in single(field.content).children():
            identifier, *flag, value = extension.children()
            oid = identifier.oid()
            expect(oid not in values and len(flag) <= 1)
            values[oid] = value.of(Tag.OCTET_STRING)
            if flag and flag[0].boolean():
                critical.add(oid)
    return values, critical


def _names(subject: Element, names: tuple[Name, ...], serial: int) -> CertificateNames:
    """Return the names of a certificate; of several common names the last one counts."""
    common_name = ""
    for relative in subject.children():
        for attribute in relative.children(Tag.SET):
            kind, value = attribute.children()
            expect(value.tag in _ENCODINGS)
            text = value.content.decode(_ENCODINGS[value.tag])
            if kind.oid() == _COMMON_NAME:
                common_name = text
    ips = (ipaddress.ip_address(name.value) for name in names if name.kind == NameKind.IP)
    hosts = tuple(name.value.decode() for name in names if name.kind == NameKind.DNS)
    return CertificateNames(common_name, tuple(canonical_ip(str(ip)) for ip in ips), hosts, serial)


def _seconds(time: Element) -> float:
    """Return a time as seconds since the epoch."""
    expect(time.tag in (Tag.UTC_TIME, Tag.GENERALIZED_TIME))
    text = time.content.decode("ascii")
    if time.tag == Tag.UTC_TIME:
        # A two-digit year stands for 1950 to 2049.
        text = ("19" if text >= "50" else "20") + text
    moment = datetime.fromisoformat(f"{text[:8]}T{text[8:]}")
    expect(moment.tzinfo is not None)
    return moment.timestamp()


def _may_sign(key_usage: bytes | None) -> bool:
    """Return whether a key usage has `keyCertSign`; an empty one allows everything."""
    if key_usage is None:
        return True
    unused_count, *bits = single(key_usage).of(Tag.BIT_STRING)
    expect(unused_count < 8)
    if bits:
        expect(bits[-1] % (1 << unused_count) == 0)  # the unused bits must be zero
    else:
        expect(unused_count == 0)
    return not any(bits) or bool(bits[0] & 0x04)


def _count(number: Element | None) -> int | None:
    if number is None:
        return None
    count = number.integer(number.tag)
    expect(count >= 0)
    return count


def _subtrees(listed: Element) -> tuple[Name, ...]:
    expect(listed.tag in (0xA0, 0xA1))
    bases = [subtree.children()[0] for subtree in listed.children(listed.tag)]
    expect(all(_is_valid_constraint(base.tag, base.content) for base in bases))
    return tuple(Name(base.tag, base.content) for base in bases)


def _is_valid_constraint(kind: int, value: bytes) -> bool:
    if kind == NameKind.IP:
        return name_syntax.is_network(value)
    if kind == NameKind.EMAIL and b"@" in value:
        return name_syntax.find_mailbox_domain(value) is not None
    if kind == NameKind.URI and is_ip(value.decode("ascii")):
        return False
    return kind not in _NAME_KINDS or name_syntax.is_domain_constraint(value)


def _policies(values: Mapping[str, bytes]) -> Policies:
    asserted, mappings, constraints = (
        single(values[oid]).children() if oid in values else []
        for oid in (_Id.POLICIES, _Id.POLICY_MAPPINGS, _Id.POLICY_CONSTRAINTS)
    )
    counts = {constraint.tag: constraint for constraint in constraints}
    oid_pairs = (mapping.children() for mapping in mappings)
    inhibit_any = values.get(_Id.INHIBIT_ANY_POLICY)
    return Policies(
        asserted=frozenset(policy.children()[0].oid() for policy in asserted),
        mappings=tuple((old.oid(), new.oid()) for old, new in oid_pairs),
        require_explicit=_count(counts.get(0x80)),
        inhibit_mapping=_count(counts.get(0x81)),
        inhibit_any=_count(None if inhibit_any is None else single(inhibit_any)),
    )

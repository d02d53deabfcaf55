"""Kinds of certificate chains, and whether Go accepts each from a client or from a server.

Each kind has CAs with names of its own, so that one file can hold the trusted certificates of all.
Source: etcd 3.5.30; `test_kinds.py` compares every kind with it.
"""

import functools
import ipaddress
import ssl
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, padding, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, ExtensionOID

from etcdpy.http.tls.der import single
from tests.harness.certificates import CLIENT_AUTH, DAY, SERVER_AUTH, Pair, name_of, now

LOOPBACK = x509.IPAddress(ipaddress.ip_address("127.0.0.1"))
CA = x509.BasicConstraints(True, None)
ANY = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE])
PSS = padding.PSS(padding.MGF1(hashes.SHA256()), padding.PSS.DIGEST_LENGTH)
_KEY_USAGES = (
    "digital_signature content_commitment key_encipherment data_encipherment key_agreement"
    " key_cert_sign crl_sign encipher_only decipher_only"
)


@dataclass(frozen=True)
class Issued:
    """A certificate and its key."""

    name: str
    key: object
    der: bytes
    serial: int
    issuer_name: str

    @property
    def pem(self):
        return ssl.DER_cert_to_PEM_cert(self.der)


@dataclass(frozen=True)
class Critical:
    value: x509.ExtensionType


@dataclass(frozen=True)
class Case:
    """The presented chain, leaf first, and the trusted certificates."""

    name: str
    is_accepted: bool
    presented: list[Issued]
    trusted: list[Issued] = field(default_factory=list)

    def write(self, directory: Path) -> Pair:
        stem = self.name.replace(" ", "-")
        pair = Pair(directory / f"{stem}.pem", directory / f"{stem}-key.pem", 0)
        pair.cert.write_text("".join(each.pem for each in self.presented))
        key = self.presented[0].key
        pair.key.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
        pair.key.chmod(0o600)
        return pair


@functools.cache
def rsa_key(bits=2048):
    return rsa.generate_private_key(65537, bits)


def issue(name, issuer, *extensions, key=None, days=(-1, 30), scheme=None):
    """Return a certificate with these extensions and no others; without issuer, self-signed."""
    key = key or ec.generate_private_key(ec.SECP256R1())
    signer, issuer_name = (issuer.key, issuer.name) if issuer else (key, name)
    serial = x509.random_serial_number()
    begin, end = (now() + count * DAY for count in days)
    builder = x509.CertificateBuilder(
        name_of(issuer_name), name_of(name), key.public_key(), serial, begin, end
    )
    for each in extensions:
        is_critical = isinstance(each, Critical)
        builder = builder.add_extension(each.value if is_critical else each, is_critical)
    has_digest = isinstance(signer, rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey)
    signed = builder.sign(signer, hashes.SHA256() if has_digest else None, rsa_padding=scheme)
    return Issued(name, key, signed.public_bytes(Encoding.DER), serial, issuer_name)


def leaf(issuer, *extensions, name="leaf", names=(), **options):
    alternatives = x509.SubjectAlternativeName([LOOPBACK, *names])
    return issue(name, issuer, alternatives, *extensions, **options)


def key_usage(*names):
    return x509.KeyUsage(**{name: name in names for name in _KEY_USAGES.split()})


def key_id(issuer):
    """Return the authority key identifier that `keyid,issuer:always` writes, without a key id."""
    names = [x509.DirectoryName(name_of(issuer.issuer_name))]
    return x509.AuthorityKeyIdentifier(None, names, issuer.serial)


def raw(oid, hexadecimal):
    return x509.UnrecognizedExtension(x509.ObjectIdentifier(oid), bytes.fromhex(hexadecimal))


def _encode(tag, content):
    size = len(content)
    width = (size.bit_length() + 7) // 8
    length = bytes([size]) if size < 0x80 else bytes([0x80 | width]) + size.to_bytes(width)
    return bytes([tag]) + length + content


def rewritten(issued, signer, *, is_version_1=False, is_sha1=False):
    """Return a certificate in a form that `cryptography` no longer writes. `signer` uses ECDSA."""
    fields = [each.raw for each in single(issued.der).children()[0].children()]
    algorithm = bytes.fromhex("300906072a8648ce3d0401") if is_sha1 else fields[2]
    fields[2] = algorithm
    signed = _encode(0x30, b"".join(fields[1:7] if is_version_1 else fields))
    signature = signer.key.sign(signed, ec.ECDSA(hashes.SHA1() if is_sha1 else hashes.SHA256()))
    return replace(issued, der=_encode(0x30, signed + algorithm + _encode(3, b"\0" + signature)))


def edited(issued, signer, old, new):
    """Return a certificate with `old` replaced in its signed fields. `signer` uses ECDSA."""
    fields, algorithm, _ = single(issued.der).children()
    assert old in fields.content
    signed = _encode(0x30, fields.content.replace(old, new))
    signature = _encode(3, b"\0" + signer.key.sign(signed, ec.ECDSA(hashes.SHA256())))
    return replace(issued, der=_encode(0x30, signed + algorithm.raw + signature))


def cases(usage):
    """Return all kinds for `CLIENT_AUTH` or `SERVER_AUTH`, by name."""
    right = x509.ExtendedKeyUsage([usage])
    wrong = x509.ExtendedKeyUsage([SERVER_AUTH if usage == CLIENT_AUTH else CLIENT_AUTH])
    found = [*_leaves(right, wrong), *_intermediates(right, wrong), *_roots(wrong), *_constraints()]
    return {case.name: case for case in found}


def _leaves(right, wrong) -> Iterator[Case]:
    root = issue("root", None, CA)
    recipe = key_usage("key_encipherment", "data_encipherment")
    accepted = {
        "ordinary": leaf(root, right, key_usage("digital_signature")),
        "the recipe of Kubernetes": leaf(
            root,
            key_id(root),
            x509.BasicConstraints(False, None),
            recipe,
            x509.ExtendedKeyUsage([SERVER_AUTH, CLIENT_AUTH]),
            key=rsa_key(),
        ),
        "extended usage any": leaf(root, ANY),
        "Netscape type server": leaf(root, raw("2.16.840.1.113730.1.1", "03020640")),
        "Netscape type client": leaf(root, raw("2.16.840.1.113730.1.1", "03020780")),
        "the usages of a CA": leaf(root, CA, key_usage("key_cert_sign", "crl_sign"), key=rsa_key()),
        "named like its issuer": leaf(root, name="root"),
        "an explicit CA false": leaf(root, raw("2.5.29.19", "3003010100")),
        "an Ed25519 key": leaf(root, key=ed25519.Ed25519PrivateKey.generate()),
    }
    rejected = {
        "expired": leaf(root, days=(-3, -2)),
        "not yet valid": leaf(root, days=(2, 3)),
        "expired and any": leaf(root, ANY, days=(-3, -2)),
        "the other usage": leaf(root, wrong),
        "the other usage and the recipe": leaf(root, wrong, recipe, key=rsa_key()),
        "code signing": leaf(root, x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CODE_SIGNING])),
        "an unknown critical extension": leaf(root, ANY, Critical(raw("1.2.3.4", "0500"))),
        "signed with SHA-1": rewritten(leaf(root), root, is_sha1=True),
        "an Ed448 key": leaf(root, key=ed448.Ed448PrivateKey.generate()),
        "self-signed": leaf(None),
        "self-signed with the name of the CA": leaf(None, CA, name="root"),
        "of another CA": leaf(issue("other", None, CA)),
        "of another CA with the same name": leaf(issue("root", None, CA), ANY),
    }
    for name, each in (accepted | rejected).items():
        yield Case(name, name in accepted, [each], [root])
    other = issue("root", None, CA)
    yield Case("presents another CA with the same name", False, [leaf(other), other])
    hidden = issue("other", root, CA)
    forged = leaf(replace(hidden, key=other.key), key_id(hidden))
    yield Case("names an intermediate that did not sign it", False, [forged, hidden])
    yield Case("an accepted certificate after its own", False, [leaf(None), accepted["ordinary"]])
    for name, each in {"itself": leaf(None, name="pinned"), "alone": leaf(other)}.items():
        yield Case(f"trusted {name}", True, [each], [each])
    expired = leaf(other, days=(-3, -2))
    yield Case("trusted alone and expired", False, [expired], [expired])


def _intermediates(right, wrong) -> Iterator[Case]:
    root = issue("upper", None, CA)
    accepted = {
        "ordinary": issue("middle", root, CA, right),
        "with usage any": issue("middle", root, CA, ANY),
        "with path length 0": issue("middle", root, x509.BasicConstraints(True, 0)),
    }
    rejected = {
        "with the other usage": issue("middle", root, CA, wrong),
        "expired": issue("middle", root, CA, days=(-3, -2)),
        "that is no CA": issue("middle", root, x509.BasicConstraints(False, None)),
        "without basic constraints": issue("middle", root, key_usage("key_cert_sign")),
        "of version 1": rewritten(issue("middle", root), root, is_version_1=True),
        "that may not sign": issue("middle", root, CA, key_usage("digital_signature")),
        "with an unknown critical extension": issue(
            "middle", root, CA, Critical(raw("1.2.3.4", "0500"))
        ),
        "of another CA with the same name": issue("middle", issue("upper", None, CA), CA),
    }
    for name, each in (accepted | rejected).items():
        yield Case(f"intermediate {name}", name in accepted, [leaf(each, ANY), each], [root])
    middle = accepted["ordinary"]
    short = accepted["with path length 0"]
    yield Case("intermediate missing", False, [leaf(middle)])
    renamed = issue("renamed", root, CA, key=middle.key)
    yield Case("intermediate with another name", False, [leaf(middle), renamed])
    yield Case("named like its intermediate", True, [leaf(middle, name="middle"), middle])
    again = issue("middle", root, CA, key=middle.key)
    yield Case("intermediate signed again", True, [leaf(middle, key_id(middle)), again])
    old = issue("middle", root, CA, wrong, key=middle.key)
    yield Case("a wrong intermediate before the right one", True, [leaf(middle), old, middle])
    for name in ("lower", "middle"):  # OpenSSL does not count one with the name of its issuer
        lower = issue(name, short, CA)
        yield Case(f"path too long by {name}", False, [leaf(lower), lower, short])
    anchor = issue("anchor", issue("unknown", None, CA), CA)
    yield Case("intermediate trusted", True, [leaf(anchor, ANY)], [anchor])


def _roots(wrong) -> Iterator[Case]:
    twins = [issue("twin", None, CA) for _ in range(2)]
    for number, twin in enumerate(twins):
        yield Case(f"no key ids under CA {number} of one name", True, [leaf(twin)], twins)
    old = issue("renewed", None, CA, days=(-3, -2))
    new = issue("renewed", None, CA, key=old.key)
    yield Case("CA signed again", True, [leaf(old, key_id(old))], [new])
    yield Case("CA signed again and the old one sent", True, [leaf(old, key_id(old)), old], [new])
    old = issue("new id", None, CA, x509.SubjectKeyIdentifier(b"new"))
    other_id = x509.AuthorityKeyIdentifier(b"old", None, None)
    yield Case("CA with another key id", True, [leaf(old, other_id)], [old])
    plain = issue("version 1", None)
    accepted = [
        issue("usage any", None, CA, ANY),
        rewritten(plain, plain, is_version_1=True),
        issue("RSA", None, CA, key=rsa_key()),
        issue("Ed25519", None, CA, key=ed25519.Ed25519PrivateKey.generate()),
        issue("P-384", None, CA, key=ec.generate_private_key(ec.SECP384R1())),
    ]
    rejected = [
        issue("the other usage", None, CA, wrong),
        issue("expiry", None, CA, days=(-3, -2)),
        issue("CA false", None, x509.BasicConstraints(False, None)),
        issue("no basic constraints", None, key_usage("key_cert_sign")),
        issue("no right to sign", None, CA, key_usage("digital_signature")),
    ]
    for root in accepted + rejected:
        yield Case(f"CA with {root.name}", root in accepted, [leaf(root, ANY)], [root])
    yield Case("signed with RSA-PSS", True, [leaf(accepted[2], scheme=PSS)], [accepted[2]])
    signed = {root.name: leaf(root) for root in accepted[2:]}
    for name, each in (signed | {"RSA-PSS": leaf(accepted[2], scheme=PSS)}).items():
        changed = replace(each, der=each.der.replace(b"leaf", b"root"))
        yield Case(f"renamed after signing with {name}", False, [changed])
    short = issue("short", None, x509.BasicConstraints(True, 0))
    middle = issue("middle", short, CA)
    yield Case("path too long for the CA", False, [leaf(middle, ANY), middle], [short])


def _constraints() -> Iterator[Case]:
    dns = x509.DNSName
    mail = x509.RFC822Name
    uri = x509.UniformResourceIdentifier
    network = x509.IPAddress(ipaddress.ip_network("127.0.0.0/8"))
    permitted = [dns("a.test"), network, mail("a.test"), uri("a.test")]
    limits = x509.NameConstraints(permitted, [dns("no.a.test"), mail("eve@a.test")])
    old = issue("constrained", None, CA, Critical(limits))
    # It is signed again, so that OpenSSL does not find it and leaves the constraints to us.
    root = issue("constrained", None, CA, Critical(limits), key=old.key)
    accepted = [dns("a.test"), dns("X.A.test"), mail("bob@a.test"), uri("spiffe://a.test/bob")]
    rejected = [
        *map(dns, ("b.test", "xa.test", "no.a.test", "x.NO.a.test", "*.a.test")),
        *(x509.IPAddress(ipaddress.ip_address(each)) for each in ("10.0.0.1", "::1")),
        *map(mail, ("bob@b.test", "eve@a.test")),
        *map(uri, ("spiffe://b.test/a.test", "urn:a.test")),
    ]
    for name in accepted + rejected:
        label = f"constrained name {name.value}".replace("/", "_")
        yield Case(label, name in accepted, [leaf(old, key_id(old), names=[name])], [root])
    yield Case("constrained name found by OpenSSL", False, [leaf(root, names=[dns("b.test")])])
    narrow = issue("widened", None, CA, Critical(x509.NameConstraints([dns("a.test")], None)))
    wide = issue("widened", None, CA, key=narrow.key)
    yield Case("wider CA listed second", True, [leaf(wide, names=[dns("b.test")])], [narrow, wide])
    short = issue("deepened", None, x509.BasicConstraints(True, 0))
    deep = issue("deepened", None, CA, key=short.key)
    middle = issue("middle", deep, CA)
    yield Case("CA with a longer path listed second", True, [leaf(middle), middle], [short, deep])
    subjects = x509.NameConstraints([x509.DirectoryName(name_of("bob"))], None)
    root = issue("subjects", None, CA, subjects)
    yield Case("constrained subject", True, [leaf(root)], [root])

    def policies(*oids):
        listed = [x509.PolicyInformation(x509.ObjectIdentifier(oid), None) for oid in oids]
        return x509.CertificatePolicies(listed)

    root = issue("policies", None, CA)
    required = x509.PolicyConstraints(0, None)
    middle = issue("middle", root, CA, required, policies("1.2.3"))
    yield Case("required policy", True, [leaf(middle, policies("1.2.3")), middle], [root])
    yield Case("required policy differs", False, [leaf(middle, policies("1.2.4")), middle])
    yield Case("required policy missing", False, [leaf(middle), middle])
    mapping = raw(ExtensionOID.POLICY_MAPPINGS.dotted_string, "300a300806022a0306022a04")
    middle = issue("middle", root, CA, required, policies("1.2.3"), mapping)
    yield Case("required policy mapped", True, [leaf(middle, policies("1.2.4")), middle])
    yield Case("required policy mapped away", False, [leaf(middle, policies("1.2.3")), middle])
    middle = issue("middle", root, CA, required, policies("1.2.3"), x509.InhibitAnyPolicy(0))
    yield Case("any policy inhibited", False, [leaf(middle, policies("2.5.29.32.0")), middle])


def write_trusted(path: Path, *groups: dict[str, Case]) -> Path:
    """Write the trusted certificates of all these cases into one file."""
    trusted = {each.pem: None for group in groups for one in group.values() for each in one.trusted}
    path.write_text("".join(trusted))
    return path

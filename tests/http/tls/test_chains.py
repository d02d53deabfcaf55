"""The rules for chains that the kinds in `kinds.py` do not reach. All signatures are valid."""

import ssl
import time
from base64 import b64decode

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec

from etcdpy.http.tls.chains import TrustStore
from etcdpy.http.tls.rejections import RejectionReason
from etcdpy.http.tls.x509 import KeyUsage, parse_certificate
from tests.harness.certificates import name_of
from tests.http.tls.kinds import CA, Critical, edited, issue, leaf, raw, rsa_key

ROOT = issue("root", None, CA)
#: A public key that spells out P-256, from `openssl ecparam -param_enc explicit`.
EXPLICIT_KEY = """
MIIBSzCCAQMGByqGSM49AgEwgfcCAQEwLAYHKoZIzj0BAQIhAP////8AAAABAAAA
AAAAAAAAAAAA////////////////MFsEIP////8AAAABAAAAAAAAAAAAAAAA////
///////////8BCBaxjXYqjqT57PrvVV2mIa8ZR0GsMxTsPY7zjw+J9JgSwMVAMSd
NgiG5wSTamZ44ROdJreBn36QBEEEaxfR8uEsQkf4vOblY6RA8ncDfYEt6zOg9KE5
RdiYwpZP40Li/hp/m47n60p8D54WK84zV2sxXs7LtkBoN79R9QIhAP////8AAAAA
//////////+85vqtpxeehPO5ysL8YyVRAgEBA0IABK4v7IJiAj/grGgRri9/564b
K72nNyahklbhkEVmiB4w3/bhUbVc3QZXu7BCZXr6valQsG2bmyylKQ9KRjsofIg=
"""


def find_reason(*presented, root=ROOT):
    store = TrustStore([parse_certificate(root.der)], KeyUsage.CLIENT)
    try:
        store.verify(tuple(each.der for each in presented), time.time())
    except ssl.SSLCertVerificationError as error:
        return error.verify_code
    return None


def test_a_short_rsa_key_and_an_unusual_curve_are_rejected():
    for key in (rsa_key(1024), ec.generate_private_key(ec.SECP256K1())):
        assert find_reason(leaf(ROOT, key=key)) == RejectionReason.UNSUPPORTED_KEY


def test_a_curve_must_be_named():
    issued = leaf(ROOT)
    changed = edited(
        issued, ROOT, parse_certificate(issued.der).public_key, b64decode(EXPLICIT_KEY)
    )
    assert find_reason(changed) == RejectionReason.UNSUPPORTED_KEY


@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        ("06032a0305", "06032a0306", None),
        ("06032a0305", "06032a0304", RejectionReason.MALFORMED),
        ("2a8648ce3d040302", "2a8648ce3d040303", RejectionReason.MALFORMED),
        ("2a864886f70d0101010500", "2a864886f70d01010a3000", RejectionReason.UNSUPPORTED_KEY),
    ],
    ids=["harmless", "an extension twice", "two signature algorithms", "a key only for RSA-PSS"],
)
def test_the_signed_fields_are_checked(old, new, reason):
    issued = leaf(ROOT, raw("1.2.3.4", "0500"), raw("1.2.3.5", "0500"), key=rsa_key())
    assert find_reason(edited(issued, ROOT, bytes.fromhex(old), bytes.fromhex(new))) == reason


def test_a_name_that_cannot_be_compared_does_not_escape_an_exclusion():
    uri = x509.UniformResourceIdentifier
    root = issue("root", None, CA, x509.NameConstraints(None, [uri("a.test")]))
    assert find_reason(leaf(root, names=[uri("spiffe://b.test")]), root=root) is None
    found = find_reason(leaf(root, names=[uri("urn:a.test")]), root=root)
    assert found == RejectionReason.NAME_CONSTRAINT


def test_a_critical_constraint_on_subjects_is_not_ignored():
    subjects = x509.NameConstraints([x509.DirectoryName(name_of("bob"))], None)
    middle = issue("middle", ROOT, CA, Critical(subjects))
    assert find_reason(leaf(middle), middle) == RejectionReason.CRITICAL_EXTENSION


def test_a_policy_cannot_be_mapped_to_any_policy():
    policy = raw("2.5.29.32", "3006300406022a03")
    mapping = raw("2.5.29.33", "300c300a06022a030604551d2000")
    middle = issue("middle", ROOT, CA, policy, mapping)
    assert find_reason(leaf(middle), middle) == RejectionReason.POLICY


def test_a_self_signed_copy_of_an_intermediate_does_not_use_up_the_signature_checks():
    copy = issue("middle", None, CA)
    assert find_reason(leaf(copy), copy, issue("middle", ROOT, CA, key=copy.key)) is None

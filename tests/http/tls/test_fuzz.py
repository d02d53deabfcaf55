"""Fuzzers of the certificate verifier. ETCDPY_SEED and ETCDPY_SOAK_S apply to the one with Go.

`ETCDPY_SOAK_S=180 pytest -m soak -s tests/http/tls/test_fuzz.py` compares our certificate verifier
with Go's `crypto/x509` on generated chains. It needs Go 1.26 or newer on the PATH, such as
conda-forge's `go-nocgo`; Debian 12's is too old. The chains have only Ed25519 keys and no key
identifiers, which `tests/http/tls/kinds.py` covers.
"""

import base64
import json
import os
import secrets
import shutil
import subprocess
import time
from collections import Counter
from contextlib import suppress
from itertools import permutations
from pathlib import Path
from random import Random

import pytest

from etcdpy.http.tls.certificates import parse_revoked
from etcdpy.http.tls.x509 import parse_certificate
from tests.harness import go
from tests.harness.certificates import Authority
from tests.http.tls.random_chains import NOW_S, Case, Generator, sequence

SOAK_S = float(os.environ.get("ETCDPY_SOAK_S", "20"))
#: The Go release of etcd 3.5.30. Older ones have other rules for policies and name constraints.
GO_VERSION = (1, 26)


def damaged(random: Random, der: bytes) -> bytes:
    """Replace, insert or remove a few bytes."""
    for _ in range(random.randint(1, 3)):
        at = random.randrange(len(der))
        new = bytes([random.choice([0, 1, 0x30, 0x7F, 0x80, 0x84, 0xFF, random.randrange(256)])])
        new, size = random.choice([(new, 1)] * 8 + [(new, 0), (b"", 1)])
        der = der[:at] + new + der[at + size :]
    return der


def makes_go_loop(case: Case) -> bool:
    """Return whether Go may use up its signature checks on one CA, and so miss a valid chain.

    It adds a self-issued CA again and again, if the chain already has a certificate with that name
    and key, and only one of the two has alternative names.
    """
    return any(
        (twin.issuer, twin.subject, twin.public_key) == (one.subject, one.subject, one.public_key)
        and bool(twin.alternative_names) != bool(one.alternative_names)
        for one, twin in permutations(map(parse_certificate, case.presented), 2)
    )


def ask_go(verifier: subprocess.Popen[str], case: Case) -> str:
    request = case._asdict() | {"now": NOW_S}
    line = json.dumps(request, default=lambda der: base64.b64encode(der).decode())
    print(line, file=verifier.stdin, flush=True)
    verdict = verifier.stdout.readline().strip()
    assert verdict, "the Go program has exited"
    return verdict


def test_damaged_der_raises_only_our_own_errors(tmp_path: Path) -> None:
    random = Random(0)
    verdicts = set()
    revoked = Authority(tmp_path).revoke(tmp_path / "crl", 1, 2**100, is_der=True).read_bytes()
    for number in range(40):
        case = Generator(f"der {number}").case()
        for _ in range(50):
            leaf = damaged(random, case.presented[0])
            verdicts.add(Case([leaf], [leaf], case.host).our_verdict())
            with suppress(ValueError):
                parse_revoked(damaged(random, revoked))
    assert "ok" in verdicts
    assert any("malformed" in verdict for verdict in verdicts)


def test_large_and_deeply_nested_der_is_rejected_in_bounded_time() -> None:
    nested = b""
    for _ in range(5_000):
        nested = sequence(nested)
    began_s = time.process_time()
    for der in (nested, sequence(b"\5\0" * 50_000), b"\x30\x84\xff\xff\xff\xff", b""):
        assert "malformed" in Case([der], [], "").our_verdict()
    assert time.process_time() - began_s < 10


@pytest.mark.soak
@pytest.mark.timeout(go.DEADLINE_S + 2 * SOAK_S)
def test_we_accept_the_same_chains_as_go(tmp_path: Path) -> None:
    words = ["go", "env", "GOVERSION"]
    version = subprocess.check_output(words, text=True).strip() if shutil.which("go") else "go0.0"
    if tuple(map(int, version.removeprefix("go").split(".")[:2])) < GO_VERSION:
        pytest.skip("needs Go 1.26 or newer, such as conda-forge's go-nocgo")
    program = go.build(Path(__file__).with_name("verify.go"), tmp_path / "verify")
    seed = os.environ.get("ETCDPY_SEED") or secrets.token_hex(4)
    counts = Counter[bool]()
    differences = {}
    with subprocess.Popen(program, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as it:
        version = it.stdout.readline().strip()
        end_s = time.monotonic() + SOAK_S
        while time.monotonic() < end_s:
            label = f"{seed} {counts.total()}"
            case = Generator(label).case()
            ours = case.our_verdict()
            theirs = ask_go(it, case)
            if ours == "ok" and theirs != "ok" and makes_go_loop(case):
                theirs = ask_go(it, case.with_only_our_chain())
            counts[theirs == "ok"] += 1
            if (ours == "ok") != (theirs == "ok"):
                differences[label] = f"ours: {ours[:90]}; Go: {theirs}"
    print(f"{version}, seed {seed}: {counts.total()} chains, {counts[True]} valid", flush=True)
    shown = "\n".join(f"Generator({key!r}): {text}" for key, text in differences.items())
    assert not differences, f"{len(differences)} differences:\n{shown[:20_000]}"
    assert min(counts[True], counts[False]) > counts.total() / 10


@pytest.mark.parametrize(
    ("seed", "is_valid"),
    [
        ("1 29", False),  # a malformed name constraint
        ("1 174", False),  # a malformed URI
        ("1 341", False),  # a malformed key usage
        ("1 429", False),  # a mapped IPv4 address is not permitted by an IPv6 network
        ("1 2112", True),  # nor is it excluded by one
        ("2 2698", True),  # an excluded mailbox does not exclude a wildcard domain
        ("2 5290", True),  # a URI with only a port
        ("0d9a5024 761", True),  # Go finds the valid chain only without the CAs on which it loops
    ],
)
def test_chains_on_which_we_once_differed_from_go(seed: str, is_valid: bool) -> None:
    assert (Generator(seed).case().our_verdict() == "ok") == is_valid

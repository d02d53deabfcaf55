"""The join protocol rejects invalid input, and its limits hold."""

import json
import random
import socket
from contextlib import ExitStack, suppress

import pytest

from etcdpy.base.errors import ConfigError, PeerError
from etcdpy.cluster.peers.protocol import PEER_URLS_COUNT_MAX
from etcdpy.http.http2.frames import PREFACE
from etcdpy.server.credentials.secret_files import TOKEN_BYTES_MIN, TOKEN_FILE_BYTES_MAX
from etcdpy.server.healing.join_client import (
    Credentials,
    is_local,
)
from etcdpy.server.healing.join_protocol import (
    BODY_BYTES_MAX,
    JOIN_PATH,
    TEXT_CHARS_MAX,
    URLS_MAX,
    JoinRequest,
    JoinResponse,
    Loss,
    Verdict,
    is_proven,
    prove,
)
from etcdpy.server.settings.config import Config
from etcdpy.server.settings.flags.healing import CLUSTER_SIZE_MAX
from etcdpy.tree.stored_membership import Member
from tests.harness.client import Connection
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import TIMERS
from tests.harness.process import Kind, wait_until
from tests.harness.secure import UNANSWERED, Files, SecureMember

URLS = tuple(f"http://10.0.0.1:{port}" for port in range(1000, 1001 + URLS_MAX))
REQUEST = JoinRequest(
    bytes(range(16)), "é", URLS[:2], URLS[2:3], 6, Loss.REMOVED, 1, 2, 3, URLS[:3], (), (4, 5, 6)
)
RESPONSES = [
    JoinResponse(Verdict.ACCEPTED, "", True, 1, 2, (Member(1, URLS[:1]), Member(2, URLS[1:2]))),
    JoinResponse(Verdict.JOINER, request=REQUEST),
    JoinResponse(Verdict.WAIT, "reason"),
]
ODD_VALUES = [
    *(None, True, 0, -1, 2**64, 1.5, float("nan"), "", "x", "\ud800", "\0", "00" * 16, "joiner"),
    *([], {}, [[]], [None], [1, 2], [[1, []]], {"a": 1}, ["http://"], ["http://[:1"], ["unix://%ff:1"]),
]  # fmt: skip
TOKEN = b"0123456789abcdef"
LIMIT = "etcdpy.server.healing.waiting_server.CONNECTIONS_MAX"


def mutate(value, rng):
    """Return JSON data with one part replaced or removed."""
    if not (isinstance(value, (dict, list)) and value) or rng.random() < 0.1:
        return rng.choice(ODD_VALUES)
    changed = value.copy()
    key = rng.choice([*value] if isinstance(value, dict) else range(len(value)))
    if rng.random() < 0.1:
        del changed[key]
    else:
        changed[key] = mutate(value[key], rng)
    return changed


@pytest.mark.parametrize("message", [REQUEST, *RESPONSES], ids=["request", "ok", "joiner", "wait"])
def test_a_mutated_message_is_rejected_or_can_be_forwarded(message):
    kind = type(message)
    body = message.encode()
    rng = random.Random(0)
    assert kind.decode(body) == message
    bodies = [b"[" * 100_000, b"9" * 5_000, *(body[:end] for end in range(0, len(body), 7))]
    for _ in range(400):
        bodies.append(json.dumps(mutate(json.loads(body), rng)).encode())
        at = rng.randrange(len(body))
        bodies.append(body[:at] + rng.randbytes(1) + body[at + 1 :])
    accepted = []
    for changed in bodies:
        with suppress(PeerError):
            accepted.append(kind.decode(changed))
    assert 0 < len(accepted) < len(bodies)
    assert [kind.decode(one.encode()) for one in accepted] == accepted


@pytest.mark.parametrize(
    ("field", "longest", "excess"),
    [
        ("name", "x" * TEXT_CHARS_MAX, "x"),
        ("seeds", URLS[:URLS_MAX], URLS[-1:]),
        ("peer_urls", URLS[:PEER_URLS_COUNT_MAX], URLS[-1:]),
        ("store_id", bytes(16), b"x"),
    ],
    ids=["name", "seeds", "peer URLs", "store ID"],
)
def test_a_field_may_reach_its_limit(field, longest, excess):
    request = REQUEST._replace(**{field: longest})
    assert JoinRequest.decode(request.encode()) == request
    with pytest.raises(PeerError):
        JoinRequest.decode(REQUEST._replace(**{field: longest + excess}).encode())


def test_a_long_reason_is_shortened():
    body = JoinResponse(Verdict.WAIT, "x" * (TEXT_CHARS_MAX + 1)).encode()
    assert JoinResponse.decode(body).reason == "x" * TEXT_CHARS_MAX


@pytest.mark.parametrize(
    "change",
    [
        {"cluster_id": 0},
        {"member_id": 3},
        {"members": (Member(1, URLS[:1]),) * 2},
        {"members": tuple(Member(1 + at, (url,)) for at, url in enumerate(URLS))},
    ],
    ids=["no cluster", "not listed", "listed twice", "too many"],
)
def test_an_unusable_place_is_rejected(change):
    with pytest.raises(PeerError):
        JoinResponse.decode(RESPONSES[0]._replace(**change).encode())


def test_a_proof_holds_for_one_token_body_and_request():
    proof = prove(TOKEN, b"body", b"request")
    assert is_proven(proof, TOKEN, b"body", b"request")
    assert not is_proven(proof, TOKEN[::-1], b"body", b"request")
    assert not is_proven(proof, TOKEN, b"other", b"request")
    assert not is_proven(proof, TOKEN, b"body", b"other")
    assert not is_proven(prove(TOKEN, b"body"), TOKEN, b"body", b"")
    assert not is_proven("é" * 64, TOKEN, b"body")


def read_token(path):
    return Credentials.of(Config(auto_repair=True, join_token_file=str(path))).token


@pytest.mark.parametrize("encoding", ["ascii", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("form", ["{}", "{}\n", " {}\r\n\r\n"])
def test_a_token_is_read_however_it_was_saved(tmp_path, encoding, form):
    (tmp_path / "token").write_bytes(form.format(TOKEN.decode()).encode(encoding))
    assert read_token(tmp_path / "token") == TOKEN


def test_a_token_file_must_hold_a_secret_of_a_sensible_size(tmp_path):
    path = tmp_path / "token"
    for unreadable in (path, tmp_path):
        with pytest.raises(ConfigError, match="cannot read --join-token-file"):
            read_token(unreadable)
    for size in (TOKEN_BYTES_MIN, TOKEN_FILE_BYTES_MAX):
        path.write_bytes(b"x" * size)
        assert len(read_token(path)) == size
    for data in (b"", b"x" * (TOKEN_BYTES_MIN - 1) + b"\n", b"x" * (TOKEN_FILE_BYTES_MAX + 1)):
        path.write_bytes(data)
        with pytest.raises(ConfigError, match="openssl rand"):
            read_token(path)


def test_the_cluster_size_has_limits():
    assert Config(join=URLS[:1], cluster_size=CLUSTER_SIZE_MAX).repairs_itself
    for size in (0, CLUSTER_SIZE_MAX + 1):
        with pytest.raises(ConfigError, match="--join needs a --cluster-size"):
            Config(join=URLS[:1], cluster_size=size)


def test_only_loopback_and_unix_sockets_are_local():
    local = [("127.0.0.2", 1), ("::1", 1, 0, 0), ("::ffff:127.0.0.1", 1, 0, 0), ""]
    assert all(map(is_local, local))
    # None is the address of a client that has disconnected after sending its request.
    assert not any(map(is_local, [("192.0.2.1", 1), ("fe80::1%lo", 1, 0, 1), None]))


def test_a_waiting_member_survives_invalid_requests_and_many_grpc_clients(tmp_path):
    files = Files.make(tmp_path / "certificates")
    with SecureMember(Kind.ETCDPY, tmp_path, *TIMERS, *files.flags(), tls=files.context()) as one:
        one.options += (f"--join={one.peer_url}", "--cluster-size=2")
        one.constants |= {"etcdpy.server.member.admission.LISTEN_MS": 600_000, LIMIT: 4}
        one.launch()

        def is_alive():
            with suppress(*UNANSWERED):
                return one.request("GET", "/livez").status == 200
            return False

        wait_until(is_alive, DEADLINE_S, "it passes /livez")
        body = REQUEST.encode()
        for sent, status in (
            (body.ljust(BODY_BYTES_MAX), 200),
            (body.ljust(BODY_BYTES_MAX + 1), 400),
            (body[:-1], 400),
        ):
            with Connection(one.peer_url) as connection:
                assert connection.request("POST", JOIN_PATH, sent.decode()).status == status

        context = files.context()
        context.set_alpn_protocols(["h2"])
        with ExitStack() as stack:
            for _ in range(5):
                plain = socket.create_connection(("127.0.0.1", one.client_port), DEADLINE_S)
                client = stack.enter_context(
                    context.wrap_socket(plain, server_hostname="localhost")
                )
                client.sendall(PREFACE)
                with suppress(ConnectionError):
                    assert client.recv(1) == b""
                client.close()
            assert is_alive()
        assert "Traceback" not in one.log_text()

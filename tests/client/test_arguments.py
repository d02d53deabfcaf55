"""What the clients do without a server: argument checks, signatures, reprs and exceptions."""

import asyncio
import functools
import inspect
import math
import pickle
import re
import socket
import ssl
from dataclasses import FrozenInstanceError
from queue import SimpleQueue

import pytest

import etcdpy
from etcdpy import Delete, Get, Key, Put, Txn, exceptions
from etcdpy.base.go.grpc_codes import Code
from etcdpy.client.core.options import CLOSED
from etcdpy.client.errors import error_of
from etcdpy.http.grpc.client_call import Status
from etcdpy.pb import errors
from tests.client.argument_errors import check_errors
from tests.client.contenders import in_background
from tests.client.core.servers import Scripted, silent_address
from tests.harness.deadlines import DEADLINE_S

URL = "https://127.0.0.1:1"  # never dialled
RESET = "stream terminated by RST_STREAM with error code:"


@pytest.fixture
def refusing_url():
    with socket.socket() as bound:  # holds the port without listening
        bound.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{bound.getsockname()[1]}"


def test_wrong_constructor_arguments_say_what_to_do(connect, tmp_path):
    (junk := tmp_path / "junk.pem").write_text("junk")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    check_errors(
        [
            (lambda: connect(host="localhost", port=2379), TypeError, "as one URL"),
            (lambda: connect("localhost", 2379), TypeError, "as one URL"),
            (lambda: connect([("localhost", 2379)]), TypeError, "as one URL"),
            (lambda: connect(None), TypeError, "must be a str"),
            (lambda: connect(URL, ca_cert=junk), TypeError, "use ca_file="),
            (lambda: connect([]), ValueError, "must not be empty"),
            (lambda: connect("localhost"), ValueError, "expected http://HOST:PORT"),
            (lambda: connect("http://:2379"), ValueError, "expected http://HOST:PORT"),
            (lambda: connect("grpc://a:2379"), ValueError, "expected http://HOST:PORT"),
            (lambda: connect("http://a:1 http://b:1"), ValueError, "invalid endpoint"),
            (lambda: connect("http://a:2379/v3"), ValueError, "remove the path"),
            (lambda: connect("http://root:secret@a:2379"), ValueError, "use user= and password="),
            (lambda: connect(URL, password="secret"), ValueError, "both user= and password="),
            (lambda: connect(URL, user="a", password=""), ValueError, "password must not be"),
            (lambda: connect(URL, ca_file="none.pem"), ValueError, "'none.pem' is not a file"),
            (lambda: connect(URL, ca_file=junk), ValueError, "PEM format"),
            (lambda: connect(URL, ca_file="-----BEGIN secret"), ValueError, "not its content"),
            (lambda: connect(URL, cert_file=junk), ValueError, "both cert_file= and key_file="),
            (lambda: connect(URL, ssl_context=True), TypeError, "ssl.SSLContext"),
            (lambda: connect(URL, ssl_context=context, ca_file=junk), ValueError, "not both"),
            (lambda: connect("http://a:1", ssl_context=context), ValueError, "use https://"),
            (lambda: connect(URL, timeout="5s"), TypeError, "number of seconds"),
        ]
    )


def test_wrong_method_arguments_say_what_to_do(connect, refusing_url):
    client = connect(refusing_url)
    check_errors(
        [
            (lambda: client.get(1), TypeError, "key must be str or bytes, not int"),
            (lambda: client.get(""), ValueError, "key must not be empty"),
            (lambda: client.get("\udc80"), ValueError, "pass it as bytes"),
            (lambda: client.get("a", revision=0), ValueError, "revision must be at least 1"),
            (lambda: client.get("a", revision=2**63), ValueError, "less than 2**63"),
            (lambda: client.get("a", timeout=0), ValueError, "math.inf"),
            (lambda: client.get("a", timeout=math.nan), ValueError, "timeout must be"),
            (lambda: client.put("a", {"secret": 1}), TypeError, "json.dumps"),
            (lambda: client.put("a", "", lease="7"), TypeError, "client.lease()"),
            (lambda: client.delete_prefix(""), ValueError, "would delete all keys"),
            (lambda: client.delete_range("", "\0"), ValueError, "pass None"),
            (lambda: client.get_range("b", "a"), ValueError, "must not sort before"),
            (lambda: client.get_prefix("a", limit=0), ValueError, "limit must be at least 1"),
            (lambda: client.watch_range("a", "a"), ValueError, "nothing to watch"),
            (lambda: client.compact(True), TypeError, "must be an int"),
            (lambda: client.txn(compare=Key("a").version == 0), TypeError, "in brackets"),
            (lambda: client.txn(compare=[Key("a") == "1"]), TypeError, 'Key("a").value == "1"'),
            (lambda: client.txn(success=[("a", "1")]), TypeError, "Get, Put, Delete or Txn"),
        ]
    )


def test_a_comparison_cannot_be_evaluated_in_python():
    key = Key("a")
    check_errors(
        [
            (lambda: key.version == 1 and key.value == "x", TypeError, "compare=[a, b]"),
            (lambda: 1 < key.version < 5, TypeError, "compare=[a, b]"),
            (lambda: key.version in (1, 2), TypeError, "compare=[a, b]"),
            (lambda: not key.version, TypeError, "only known to the server"),
            (lambda: key.version == "1", TypeError, "must be an int"),
            (lambda: key.value == 1, TypeError, "must be str or bytes"),
            (lambda: key.value >= "x", TypeError, "only with ==, !=, < and >"),
            (lambda: Delete.prefix(""), ValueError, "would delete all keys"),
        ]
    )


def test_transactions_print_as_they_are_written():
    txn = Txn(
        compare=[Key("a").version == 0, Key.range("a", None).value != "x"],
        success=[Put("a", "1", lease=7), Delete.prefix("b")],
        failure=[Get.range("a", "c")],
    )
    assert repr(txn) == (
        "Txn(compare=[Key(b'a').version == 0, Key.range(b'a', None).value != b'x'],"
        " success=[Put(b'a', b'1', lease=7), Delete.prefix(b'b')], failure=[Get.range(b'a', b'c')])"
    )


def test_the_repr_of_a_client_has_no_password(connect):
    client = connect("a:1, b:2,a:1", user="root", password="secret")
    assert client.endpoints == ("a:1", "b:2")
    assert repr(client) == "<Client a:1,b:2 user='root'>"


def test_a_closed_client_raises(connect, refusing_url):
    with connect(refusing_url) as client:
        pass
    for method in (client.get, client.delete, client.get_prefix, client.watch):
        with pytest.raises(etcdpy.ClientClosedError, match="create a new client"):
            method("a")


def test_an_unreachable_server_raises_without_waiting_for_the_timeout(connect, refusing_url):
    client = connect(refusing_url, timeout=None)
    for call in (lambda: client.put("a", ""), lambda: client.get("a"), lambda: client.watch("a")):
        with pytest.raises(etcdpy.UnavailableError) as raised:
            call()
        assert re.match(
            f"etcd at {refusing_url} is unavailable: .*connection refused. Check that etcd is",
            str(raised.value),
        )
        assert not raised.value.may_have_applied


def test_a_silent_server_times_out(connect):
    with silent_address() as address:
        client = connect(address)
        for method in (client.get, client.watch):
            with pytest.raises(etcdpy.UnavailableError, match=f"{address} .* 0.02 s: no response"):
                method("a", timeout=0.02)


def test_a_write_with_an_unknown_outcome_is_not_repeated(connect):
    lost = (Code.UNAVAILABLE, "etcdserver: request timed out")
    with Scripted(lost, lost) as server, connect(server.address) as client:
        with pytest.raises(etcdpy.UnavailableError, match="may have been applied") as raised:
            client.put("a", "1")
        assert (raised.value.may_have_applied, len(server.heads)) == (True, 1)
        assert client.get("a") is None
        assert len(server.heads) == 3


@pytest.mark.parametrize(
    ("code", "text", "kind"),
    [
        (Code.CANCELED, f"{RESET} 8", etcdpy.DeadlineExceededError),  # etcd, at the deadline
        (Code.UNKNOWN, "context deadline exceeded", etcdpy.DeadlineExceededError),
        (Code.INTERNAL, f"{RESET} 2", etcdpy.UnavailableError),
        (Code.CANCELED, "context canceled", etcdpy.UnavailableError),  # etcd, as it stops
        (*errors.NO_SPACE, etcdpy.NoSpaceError),
        (Code.UNKNOWN, errors.PERMISSION_DENIED.text, etcdpy.PermissionDeniedError),
        (Code.NOT_FOUND, "etcdserver: member not found", etcdpy.NotFoundError),
        (99, "a status of a future release", etcdpy.RequestError),
    ],
)
def test_the_exception_for_a_failed_write(code, text, kind):
    assert type(error_of(Status(code, text), may_have_applied=True, timeout_s=1)) is kind


def test_closing_the_client_during_a_write_says_that_its_outcome_is_unknown():
    assert "may have been applied" in str(error_of(CLOSED, may_have_applied=True))


def test_a_client_cannot_be_pickled():
    for kind in (etcdpy.Client, etcdpy.AsyncClient):
        with pytest.raises(TypeError, match="in each process"):
            pickle.dumps(kind(URL, user="root", password="secret"))


def test_an_async_client_can_be_closed_after_its_loop(refusing_url):
    client = etcdpy.AsyncClient(refusing_url)
    with pytest.raises(etcdpy.UnavailableError):
        asyncio.run(client.get("a"))
    with pytest.raises(RuntimeError, match="another event loop"):
        asyncio.run(client.get("a"))
    asyncio.run(client.close())
    assert repr(client).endswith(" closed>")


def test_a_page_that_is_too_large_is_requested_again_with_fewer_keys(connect):
    too_large = (Code.RESOURCE_EXHAUSTED, "grpc: trying to send message larger than max (9 vs. 1)")
    with Scripted(*[too_large] * 7) as server, connect(server.address) as client:
        with pytest.raises(etcdpy.RequestError, match="larger than max"):
            client.get_prefix("a")  # 500, 62, 7 and 1 keys
        assert list(client.get_prefix("a")) == []


def test_a_malformed_response_raises(connect):
    with Scripted(response=b"\x12\x7f") as server, connect(server.address) as client:
        with pytest.raises(etcdpy.RequestError, match="not valid for etcd's v3 API") as read:
            client.get("a")
        with pytest.raises(etcdpy.RequestError, match="not valid for etcd's v3 API") as write:
            client.put("a", "1")
    assert (read.value.may_have_applied, write.value.may_have_applied) == (False, True)


def test_a_write_that_is_interrupted_by_close_may_have_applied(connect):
    class Closing(Scripted):
        def on_message(self, call, message):
            closing.put(in_background(client.close))

    closing = SimpleQueue()  # the put can fail before the server's thread has stored the future
    with Closing() as server:
        client = connect(server.address, timeout=DEADLINE_S)
        for may_have_applied in (True, False):
            with pytest.raises(etcdpy.ClientClosedError) as error:
                client.put("a", "1")
            assert error.value.may_have_applied is may_have_applied
        closing.get(timeout=DEADLINE_S).result(DEADLINE_S)


@pytest.mark.soak
def test_a_watch_that_cannot_start_says_why(connect):
    learner = (Code.UNAVAILABLE, "etcdserver: rpc not supported for learner")
    with Scripted(*[learner] * 100) as server, connect(server.address) as client:  # noqa: SIM117
        with pytest.raises(etcdpy.UnavailableError, match=r"for learner\. Add .* voting member"):
            client.watch("a", timeout=2)


def test_a_host_name_that_cannot_be_looked_up_is_an_invalid_endpoint():
    with pytest.raises(ValueError, match="invalid endpoint"):
        etcdpy.Client("http://a..invalid:1")


def test_the_package_lists_only_its_public_names():
    assert {name for name in dir(etcdpy) if name[0] != "_"} <= set(etcdpy.__all__)


@pytest.mark.parametrize("name", ["Client", "Watch", "Listing", "View"])
def test_the_blocking_and_async_classes_have_the_same_signatures(name):
    def describe(cls):
        members = {k: getattr(v, "fget", v) for k, v in inspect.getmembers(cls) if k[0] != "_"}
        assert [key for key, member in members.items() if not member.__doc__] == []
        if name == "Client":
            members["__init__"] = cls.__init__
        return {
            key: re.sub(r"etcdpy[a-z_.]*\.|Async", "", str(inspect.signature(member)))
            for key, member in members.items()
        }

    assert describe(getattr(etcdpy, name)) == describe(getattr(etcdpy, f"Async{name}"))


def test_a_method_defined_from_its_twin_looks_like_a_blocking_method():
    assert not inspect.iscoroutinefunction(inspect.unwrap(etcdpy.Client.get))  # as mocks check it
    with etcdpy.Client() as client, pytest.raises(TypeError, match=r"^Auth.get_user\(\) missing"):
        client.auth.get_user()


def test_a_decorator_keeps_the_signature_of_a_bound_method():
    with etcdpy.Client() as client:
        decorated = functools.wraps(client.get)(lambda *_, **__: None)
        assert inspect.signature(decorated) == inspect.signature(client.get)


def test_results_are_immutable_and_picklable():
    event = etcdpy.Event(etcdpy.EventType.PUT, etcdpy.KeyValue(b"a", b"1", 2, 3, 4, 0), None)
    assert pickle.loads(pickle.dumps(event)) == event
    assert repr(event).startswith("Event(type=EventType.PUT, kv=KeyValue(key=b'a', value=b'1', ")
    with pytest.raises(FrozenInstanceError):
        event.kv.value = b""


def test_exceptions_keep_their_attributes_when_pickled():
    for _, kind in inspect.getmembers(exceptions, inspect.isclass):
        is_request = issubclass(kind, etcdpy.RequestError)
        error = kind("text", code="ABORTED", may_have_applied=True) if is_request else kind("text")
        copy = pickle.loads(pickle.dumps(error))
        assert (type(copy), str(copy), vars(copy)) == (kind, "text", vars(error))


def test_a_socket_is_named_as_for_etcdctl():
    with etcdpy.Client("unix:etcd.sock") as client:
        assert client.endpoints == ("unix://etcd.sock",)

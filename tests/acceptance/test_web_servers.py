"""Objects that a module creates with our client keep working under real web servers."""

import socket
import subprocess
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil
import pytest

import etcdpy
from tests.acceptance.environment import plain_environment, python_with
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import ROOT, Kind, Member, tied_to_parent, wait_until

pytestmark = pytest.mark.acceptance

#: pyuwsgi is uWSGI as a wheel, which needs no compiler.
REQUIREMENTS = ("gunicorn", "pyuwsgi", "fastapi", "uvicorn")

APPLICATION = """
import os, threading, time
import etcdpy

client = etcdpy.Client.from_env(timeout=60)
flags = client.view("/flags/")
lock = client.lock("/lock")
election = client.election("/election")

def count():
    found = client.get("/count")
    time.sleep(0.02)
    client.put("/count", str(int(found.value) + 1 if found else 1))

def flag():
    return f"{os.getpid()} {flags['/flags/a'].value.decode()}"

def wsgi(environ, start_response):
    if environ["PATH_INFO"] == "/count":
        with lock:
            count()
    start_response("200 OK", [])
    return [flag().encode()]
"""
WITH_FASTAPI = """
from fastapi import Depends, FastAPI
from fastapi.responses import PlainTextResponse
from application import *

asgi = FastAPI(default_response_class=PlainTextResponse)

def locked():
    with lock:
        yield

def elected():
    with election:
        yield election.campaign("a", blocking=False)

asgi.get("/flag")(flag)
asgi.get("/count", dependencies=[Depends(locked)])(lambda: count() or "")

@asgi.get("/lead")
def lead(is_leader=Depends(elected)):
    time.sleep(0.1)
    return "lost" if is_leader and not election.is_leader else "ok"

@asgi.get("/own")
def own():
    own = etcdpy.Client.from_env()
    with own.lock("/own"):
        return str(len(own.view("/flags/")))

@asgi.get("/threads")
def threads():
    return str(sum(one.name.startswith("etcdpy") for one in threading.enumerate()))
"""

_GUNICORN = "gunicorn --preload --workers=2 --bind=fd://{fd}"
_UWSGI = "pyuwsgi --master --die-on-term --processes=2 --http-socket=fd://{fd} -w application:wsgi"
SERVERS = {
    "gunicorn": f"{_GUNICORN} application:wsgi",
    "gunicorn with threads": f"{_GUNICORN} --threads=4 application:wsgi",
    "gunicorn with FastAPI": f"{_GUNICORN} -k uvicorn.workers.UvicornWorker api:asgi",
    "uWSGI": _UWSGI,
    "uWSGI with fork hooks": f"{_UWSGI} --py-call-uwsgi-fork-hooks",
    "uWSGI with threads": f"{_UWSGI} --threads=4",
}
UVICORN = "uvicorn --fd={fd} api:asgi"

Get = Callable[[str], str]


@pytest.fixture(scope="module")
def programs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return python_with(tmp_path_factory.mktemp("web") / "python", *REQUIREMENTS).parent


@pytest.fixture
def client(tmp_path: Path) -> Iterator[etcdpy.Client]:
    with (
        Member(Kind.ETCDPY, tmp_path / "member") as member,
        etcdpy.Client(member.start().client_url) as connected,
    ):
        connected.put("/flags/a", "first")
        yield connected


@contextmanager
def serving(line: str, programs: Path, client: etcdpy.Client, directory: Path) -> Iterator[Get]:
    """Run a web server, and yield a function that returns the body at a path."""

    def get(path: str) -> str:
        with urllib.request.urlopen(url + path, timeout=DEADLINE_S) as response:
            return str(response.read().decode())

    (directory / "application.py").write_text(APPLICATION)
    (directory / "api.py").write_text(WITH_FASTAPI)
    environment = plain_environment(
        PYTHONPATH=f"{ROOT}:{directory}", ETCDCTL_ENDPOINTS=client.endpoints[0], HOME=str(directory)
    )
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        program, *words = line.format(fd=listener.fileno()).split()
        command = tied_to_parent([str(programs / program), *words])
        with subprocess.Popen(
            command, cwd=directory, env=environment, pass_fds=[listener.fileno()]
        ) as process:
            try:
                yield get
            finally:
                master = psutil.Process(process.pid)
                master.suspend()  # so that it replaces no worker
                for each in [*master.children(), master]:
                    with suppress(psutil.NoSuchProcess):
                        each.kill()


def overlapping(get: Get, path: str, count: int = 10) -> list[str]:
    with ThreadPoolExecutor(10) as pool:
        return list(pool.map(get, [path] * count))


@pytest.mark.parametrize("name", SERVERS)
def test_every_worker_follows_a_modules_view_and_takes_turns_at_its_lock(
    name: str, programs: Path, client: etcdpy.Client, tmp_path: Path
) -> None:
    def workers_with(value: str) -> set[int]:
        def have_both_seen_it() -> bool:
            responses = map(str.split, overlapping(get, "/flag"))
            workers.update(int(pid) for pid, seen in responses if seen == value)
            return len(workers) >= 2

        workers: set[int] = set()
        wait_until(have_both_seen_it, DEADLINE_S, f"{value!r} in both workers")
        return workers

    with serving(SERVERS[name], programs, client, tmp_path) as get:
        first = workers_with("first")
        client.put("/flags/a", "second")
        assert workers_with("second") == first
        psutil.Process(min(first)).kill()  # the master forks a replacement
        assert workers_with("second") != first
        client.put("/flags/a", "third")
        workers_with("third")
        overlapping(get, "/count", 20)
    assert [one.value for one in client.get_prefix("/count")] == [b"20"]


def test_overlapping_requests_take_turns_at_a_lock_in_a_fastapi_dependency(
    programs: Path, client: etcdpy.Client, tmp_path: Path
) -> None:
    with serving(UVICORN, programs, client, tmp_path) as get:
        overlapping(get, "/count", 50)
    assert [one.value for one in client.get_prefix("/count")] == [b"50"]


def test_only_the_winner_resigns_in_a_fastapi_dependency(
    programs: Path, client: etcdpy.Client, tmp_path: Path
) -> None:
    with serving(UVICORN, programs, client, tmp_path) as get:
        assert set(overlapping(get, "/lead", 100)) == {"ok"}
        wait_until(lambda: not client.count_prefix("/election/"), DEADLINE_S, "no leader")


def test_objects_that_each_request_creates_and_drops_leave_no_thread(
    programs: Path, client: etcdpy.Client, tmp_path: Path
) -> None:
    with serving(UVICORN, programs, client, tmp_path) as get:
        assert set(overlapping(get, "/own", 20)) == {"1"}
        wait_until(lambda: get("/threads") == "1", DEADLINE_S, "only the module's view")

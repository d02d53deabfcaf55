"""An nginx reverse proxy in front of a member."""

import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until

#: What surrounds nginx's `server` block: one foreground process that writes only to its directory.
NGINX = """
daemon off; master_process off; pid {directory}/pid; events {{}}
http {{
    access_log off;
    client_body_temp_path {directory}/body; proxy_temp_path {directory}/proxy;
    fastcgi_temp_path {directory}/fastcgi; uwsgi_temp_path {directory}/uwsgi;
    scgi_temp_path {directory}/scgi;
    {server}
}}
"""


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def running_nginx(
    directory: Path, server: str, port: int, *, can_reload: bool = False
) -> Iterator[subprocess.Popen[bytes]]:
    """Run nginx with a `server` block that listens on `port`, or skip the test without nginx.

    With `can_reload`, the process is a master, which replaces its worker on SIGHUP.
    """
    program = shutil.which("nginx") or shutil.which("nginx", path="/usr/sbin")
    if program is None:
        pytest.skip("needs nginx: apt-get install nginx")
    path = directory / "nginx.conf"
    text = NGINX.format(directory=directory, server=server)
    path.write_text(text.replace("master_process off;", "") if can_reload else text)
    with subprocess.Popen([program, "-e", "stderr", "-c", path]) as process:
        try:
            wait_until(lambda: _is_listening(port), DEADLINE_S, "nginx listens")
            yield process
        finally:
            # A master that is killed leaves its workers running.
            process.send_signal(signal.SIGTERM if can_reload else signal.SIGKILL)

"""Tells systemd that the service is up, where systemd has asked for it (`Type=notify`).

Members and gateways are services alike.  The protocol is one datagram.
Source: spec/v2/cluster.md section 6; sd_notify(3).
"""

import logging
import os
import socket
import threading

from etcdpy.base import logs

log = logging.getLogger("etcdpy.etcdmain")


def notify_systemd() -> None:
    """Say that clients are served; what goes wrong is said, and is no reason to stop."""
    path = os.environ.get("NOTIFY_SOCKET", "")
    if path:
        address = "\0" + path[1:] if path.startswith("@") else path  # an abstract one
        _send(address, is_blocking=False)


def _send(address: str, *, is_blocking: bool = True) -> None:
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
            sender.connect(address)
            sender.setblocking(is_blocking)
            sender.sendall(b"READY=1")
    except BlockingIOError:
        # Whoever reads there is behind; it has to hear of it, but clients do not wait for that.
        threading.Thread(target=_send, args=(address,), name="notify", daemon=True).start()
    except OSError as error:
        event = "failed to notify systemd for readiness"
        log.error("%s: %s", event, error, extra=logs.fields(event, error=str(error)))

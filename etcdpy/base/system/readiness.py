"""Send the readiness notification that systemd expects from a `Type=notify` service.

Members and gateways both use it. The notification is a single datagram.
Source: spec/v2/cluster.md section 6; sd_notify(3).
"""

import logging
import os
import socket
import threading

from etcdpy.base import logs
from etcdpy.base.go.os_errors import describe_error

log = logging.getLogger("etcdpy.etcdmain")


def notify_systemd() -> None:
    """Notify systemd that the process is serving clients. A failure is only logged."""
    path = os.environ.get("NOTIFY_SOCKET", "")
    if path:
        address = "\0" + path[1:] if path.startswith("@") else path  # @ marks an abstract socket
        _send(address, is_blocking=False)


def _send(address: str, *, is_blocking: bool = True) -> None:
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
            sender.connect(address)
            sender.setblocking(is_blocking)
            sender.sendall(b"READY=1")
    except BlockingIOError:
        # The socket's queue is full. Send from a thread, so that clients are not kept waiting.
        threading.Thread(target=_send, args=(address,), name="notify", daemon=True).start()
    except OSError as error:
        event = "failed to notify systemd for readiness"
        reason = describe_error(error)
        log.error("%s: %s", event, reason, extra=logs.fields(event, error=reason))

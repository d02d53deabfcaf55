"""What the kernel reports about a TCP connection."""

import socket

from etcdpy.base.system.tcp_options import is_closed_by_peer


class EmulatedSocket(socket.socket):
    """A socket under qemu-user, which returns only an integer's bytes for TCP_INFO."""

    def getsockopt(self, *arguments):
        return super().getsockopt(*arguments)[:4]


def test_a_connection_counts_as_open_if_its_information_is_cut_short():
    with socket.create_server(("127.0.0.1", 0)) as listener, EmulatedSocket() as connection:
        connection.connect(listener.getsockname())
        assert not is_closed_by_peer(connection)

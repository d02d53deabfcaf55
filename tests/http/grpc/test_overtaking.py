"""Renewals, pings and window updates pass the requests of their connection that wait."""

import pytest

from etcdpy.http.grpc.messages import pack
from tests.http.grpc.client import Client
from tests.http.grpc.services import ECHO, LARGE

RENEW = "/etcdserverpb.Lease/LeaseKeepAlive"


def connect():
    client = Client()
    client.methods[RENEW.encode()] = client.services.chat
    return client


def queue_requests(client, count):
    streams = []
    for _ in range(count):
        streams.append(client.begin(ECHO))
        client.send(streams[-1], b"x")
    return streams


def test_urgent_frames_pass_waiting_requests():
    client = connect()
    client.is_reading = False
    renewals = client.begin(RENEW)
    large = client.ask(LARGE, b"70000")
    client.h2.increment_flow_control_window(1_000_000)
    streams = queue_requests(client, 600)
    client.send_out()
    client.send(renewals, b"renew", is_last=False)
    client.h2.ping(b"12345678")
    client.h2.increment_flow_control_window(10_000, large)
    client.send_out()
    client.turn()
    order = [(type(one).__name__, getattr(one, "stream_id", 0)) for one in client.events]
    earlier = order[: order.index(("StreamEnded", streams[400]))]
    assert {("DataReceived", renewals), ("PingAckReceived", 0), ("StreamEnded", large)} <= {
        *earlier
    }
    assert client.ended == {large, *streams}


@pytest.mark.parametrize("step_bytes", [7, 100, 1000, 100_000])
def test_renewals_stay_in_order_however_the_input_is_divided(step_bytes):
    client = connect()
    renewals = client.begin(RENEW)
    streams = queue_requests(client, 250)
    client.send_out()
    messages = [b"%d" % number for number in range(60)]
    for number, message in enumerate(messages):
        streams += queue_requests(client, 2)
        for part in (pack(message)[: number % 6], pack(message)[number % 6 :]):
            client.h2.send_data(renewals, part)
    data = client.h2.data_to_send()
    for at in range(0, len(data), step_bytes):
        client.server.data_received(data[at : at + step_bytes])
        if at % 3000 == 2000:
            client.loop.turn()
    client.turn()
    assert (client.messages(renewals), client.ended) == (messages, set(streams))

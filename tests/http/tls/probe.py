"""Checks whether a TLS listener serves a client."""

from tests.harness.client import Connection
from tests.harness.deadlines import DEADLINE_S
from tests.harness.secure import UNANSWERED


def is_served(url, context):
    try:
        with Connection(url, DEADLINE_S, context) as connection:
            return connection.request("GET", "/version").status == 200
    except UNANSWERED:
        return False

"""The document at `/ui/api/session`, which tells the page what to show before anyone logs in.

It needs no credentials, so it holds nothing that an anonymous client could not find out otherwise.
"""

import json

from etcdpy.base.versions import __version__
from etcdpy.http.messages import wire
from etcdpy.http.messages.wire import Response
from etcdpy.server.access.policy import Policy
from etcdpy.server.settings.config import Config


def describe_session(
    config: Config, policy: Policy, certificate_names: tuple[str, ...]
) -> Response:
    """Return the session document for a client with these certificate names."""
    has_v2_auth, has_v3_auth = policy.mode()
    document = {
        "name": config.name,
        "version": __version__,
        "v2": {"is_served": config.enable_v2, "has_auth": has_v2_auth},
        "v3": {"has_auth": has_v3_auth},
        "certificate_name": certificate_names[0] if certificate_names else None,
        "is_play": False,
        "is_read_only": config.console_read_only,
    }
    return Response(200, wire.JSON_TYPE, json.dumps(document).encode())

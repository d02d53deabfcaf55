"""`downgrade`: prepares a cluster of etcd 3.6 or later for the previous minor version.

An etcdpy cluster has no such step, so the command explains what to do instead.
Source: spec/v3/etcdctl3.md section 15.
"""

from typing import Final

from etcdpy.base.go.grpc_codes import Code
from etcdpy.cli.etcdctl.client.api_status import is_etcdpy
from etcdpy.cli.etcdctl.errors import CallError, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.pb.messages.maintenance import DowngradeRequest, DowngradeResponse

_ACTIONS: Final = {"validate": 0, "enable": 1, "cancel": 2}
_DOES_NOT_APPLY: Final = (
    "downgrade does not apply to this cluster: it runs etcdpy, whose data format does not depend"
    " on the etcd version. Nothing was changed.\n"
    "To report an older version to clients, start the members with --reported-version.\n"
    "To move to etcd or to an earlier release of etcdpy, run `etcdctl snapshot save` and restore"
    " the file with the `etcdutl snapshot restore` of that release."
)


def downgrade(invocation: Invocation) -> None:
    """Validate, enable or cancel a downgrade, depending on the subcommand."""
    action = invocation.command.last_word
    version = invocation.arguments[0] if invocation.arguments else ""  # `cancel` has none
    request = DowngradeRequest(action=_ACTIONS[action], version=version)
    client = invocation.client
    try:
        response = client.call("Maintenance/Downgrade", request, DowngradeResponse)
    except CallError as error:
        if error.status != Code.DEADLINE_EXCEEDED and is_etcdpy(client):
            raise CtlError(f"{error}\n{_DOES_NOT_APPLY}") from None
        raise
    # Against etcdpy, the command must fail even if the server accepted the version. Otherwise a
    # script would go on to replace the members.
    if is_etcdpy(client):
        raise CtlError(_DOES_NOT_APPLY)
    text = f"Downgrade {action} success, cluster version {response.version}"
    invocation.output.show(response, [text.encode()])

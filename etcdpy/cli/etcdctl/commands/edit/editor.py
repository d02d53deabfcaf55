"""`edit`: opens a value in the user's editor and writes it back unless the key has changed."""

import os
import re
import shlex
import shutil
import signal
import sys
import tempfile
from pathlib import Path
from typing import Final

from etcdpy.base.go.os_errors import describe_error, reason_of
from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.cli.etcdctl.commands.edit.changes import Change, ChangeCounts, write_changes
from etcdpy.cli.etcdctl.errors import CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.terminal import printable
from etcdpy.cli.etcdctl.process import children
from etcdpy.pb.messages.kv import RangeResponse
from etcdpy.pb.requests import RangeRequest

#: The temporary file gets the key's extension, so that the editor recognises the file type.
_EXTENSION: Final = re.compile(rb"\.[A-Za-z0-9]{1,10}$")


def edit(invocation: Invocation) -> None:
    """Edit a key's value interactively."""
    (name,) = invocation.arguments
    key = os.fsencode(name)
    client = invocation.client
    kvs = client.call("KV/Range", RangeRequest(key).encode(), RangeResponse).kvs
    before = kvs[0] if kvs else None
    old = before.value if before else b""
    directory = Path(tempfile.mkdtemp(prefix="etcdctl-"))  # readable only by this user
    extension = _EXTENSION.search(key)
    path = directory / f"value{extension[0].decode() if extension else ''}"
    path.write_bytes(old)
    is_done = False
    try:
        is_done = _edit(client, Change(key, old, before), path)
    finally:
        if is_done or path.read_bytes() == old:
            shutil.rmtree(directory, ignore_errors=True)
        else:
            print(f"Your edited value is kept in {printable(str(path))}", file=sys.stderr)


def _edit(client: Client, change: Change, path: Path) -> bool:
    """Run the editor on the file, store the result and return True. Raises: CtlError."""
    _run_editor(path)
    old = change.value
    new = path.read_bytes()
    assert old is not None
    if not old.endswith(b"\n"):
        new = new.removesuffix(b"\n")  # editors add a final newline
    if new == old:
        print("unchanged")
    else:
        write_changes(client, [change._replace(value=new)], ChangeCounts())
        print("OK")
    return True


def _run_editor(path: Path) -> None:
    """Open the file in the user's editor and wait for it to exit. Raises: CtlError."""
    editor = os.environ.get("VISUAL") or os.environ.get("EDITOR") or "vi"
    signal.signal(signal.SIGINT, lambda *_: None)  # Ctrl-C is meant for the editor
    try:
        code = children.spawn([*shlex.split(editor), str(path)], {}).wait()
    except (OSError, ValueError) as error:
        reason = reason_of(error) if isinstance(error, OSError) else describe_error(error).lower()
        raise CtlError(f"{printable(editor)}: {reason}; set EDITOR to an editor") from None
    if code:
        raise CtlError(f"{printable(editor)} exited with code {code}: nothing was written")

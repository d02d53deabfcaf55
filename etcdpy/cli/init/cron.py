"""The line with which cron checks the cluster."""

import os
import shutil
from pathlib import Path
from typing import Final

from etcdpy.base.system.paths import exists
from etcdpy.cli.init.addresses import CLIENT_PORT, url_of
from etcdpy.cli.init.files import PUBLIC, read_text, write_file
from etcdpy.cli.init.plan import Plan
from etcdpy.cli.init.service import PROFILE

PATH: Final = Path("/etc/cron.d/etcdpy")
NAME: Final = "etcdpy.cron"
#: A file without this line is the operator's own.
_MARK: Final = "# etcdpy install replaces this file, unless you delete this line.\n"


def write(folder: Path, plan: Plan) -> None:
    """Write the check into a machine's folder. Raises: OSError."""
    endpoints = ",".join(url_of(address, CLIENT_PORT) for address in plan.machines)
    accept = f" --accept {plan.accept}" if plan.accept else ""
    text = ""
    if plan.mail_to:
        text = (
            f"{_MARK}# To change it, run etcdpy init with --mail-to or --accept.\n"
            f"MAILTO={plan.mail_to}\n"
            f"*/10 * * * * root . {PROFILE}; out=$(ETCDCTL_ENDPOINTS={endpoints}"
            f' etcdctl cluster status --check{accept} --command-timeout=30s 2>&1) || echo "$out"\n'
        )
    # An empty file turns the check off, because scp would not delete the machine's copy.
    if text or exists(folder / NAME):
        write_file(folder / NAME, text.encode(), PUBLIC)


def is_foreign() -> bool:
    """Return whether the operator maintains the machine's file. Raises: OSError."""
    return exists(PATH) and _MARK not in read_text(PATH)


def would_change(folder: Path) -> bool:
    """Return whether `install` would change the machine. Raises: OSError."""
    return exists(folder / NAME) and not is_foreign() and _read(folder / NAME) != _read(PATH)


def install(folder: Path) -> list[str]:
    """Install the check, print warnings, and return a line for each change. Raises: OSError."""
    text = _read(folder / NAME)
    path = f"{os.environ.get('PATH', os.defpath)}:/usr/sbin"
    for names in (("cron", "crond"), ("sendmail",)):
        if text and not any(shutil.which(name, path=path) for name in names):
            print(f"Warning: this machine has no {names[0]}. Install it, or you get no mail.")
    if text and is_foreign():
        print(f"Warning: {PATH} is your own, so it stays. To get the folder's check, rename it.")
    if _MARK in _read(PATH) and not exists(folder / NAME):
        print(f"Warning: {PATH} is no longer kept current. For that, give init --mail-to.")
    if not would_change(folder):
        return []
    if not text:
        PATH.unlink()
        return [f"Removed {PATH}, so this machine no longer checks the cluster."]
    PATH.parent.mkdir(0o755, exist_ok=True)
    write_file(PATH, text.encode(errors="surrogateescape"), PUBLIC)
    return [f"Wrote {PATH}."]


def _read(path: Path) -> str:
    return read_text(path) if exists(path) else ""

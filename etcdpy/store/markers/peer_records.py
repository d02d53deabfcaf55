"""The file in which a member records its peers' store IDs, and whether it has been admitted.

It also holds the member's own peer URLs, as its flag last gave them, whether its last start had
`--force-new-cluster`, and whether it has given way to another cluster.

The file is replaced atomically, and holds the same line twice: a checksum, a space and JSON. One
damaged copy therefore loses nothing. The JSON names the store that wrote it, so a file that a reset
or a restore has left behind is ignored.
"""

import json
from collections.abc import Mapping
from contextlib import suppress
from enum import StrEnum
from os.path import basename, join
from typing import Final, NamedTuple
from zlib import crc32

from etcdpy.store.disk.files import (
    Files,
    fatal_on_os_error,
    parent,
    read_whole,
    write_whole,
)

PEERS_NAME: Final = "member/etcdpy.peers"


class AdmissionState(StrEnum):
    """Whether a store may take part in Raft under its member ID."""

    WAITING = "waiting"  # it was created empty, and has not been admitted yet
    ADMITTED = "admitted"
    RESTORED = "restored"  # it was created with data, which is the operator's decision
    # It has admitted itself as the only initial member, or restored a backup in that role. This
    # matters only while it is alone, and ends with a recovery or `--force-new-cluster`.
    SOLE_FOUNDER = "sole founder"
    # A sole founder that a peer of an earlier store has dialled. `--force-new-cluster` ends this.
    CONTESTED = "contested"


class Address(NamedTuple):
    """What a member remembers of `--initial-advertise-peer-urls`; see `server.healing.mover`."""

    flag: tuple[str, ...] = ()  # its last value; empty if none was recorded
    moving_from: tuple[str, ...] = ()  # the registered URLs that this value has yet to replace


class Records(NamedTuple):
    """The content of the file."""

    admission: AdmissionState  # stored under the key "standing"
    stores: Mapping[int, bytes]  # store IDs by member ID, oldest record first
    address: Address = Address()
    # If true, `--force-new-cluster` has no effect. None if no start has recorded it.
    had_force_flag: bool | None = None
    # As a single member without data, it has found a cluster with data; see `server.start.rivals`.
    has_met_data: bool = False


class FoundRecords(NamedTuple):
    """The result of reading the file."""

    records: Records | None  # None if the file is missing, another store's or unreadable
    is_damaged: bool = False


def write_records(files: Files, data_path: str, store_id: bytes, records: Records) -> None:
    """Atomically and durably replace the file in a data directory. Raises: OSError."""
    stores = {f"{member_id:x}": store.hex() for member_id, store in records.stores.items()}
    content = {"id": store_id.hex(), "standing": records.admission, "stores": stores}
    flags = {
        "address": records.address,
        "had_force_flag": records.had_force_flag,
        "has_met_data": records.has_met_data,
    }
    text = json.dumps(content | flags)
    path = join(data_path, PEERS_NAME)
    write_whole(files, path, 2 * _with_checksum(text.encode()))


def read_records(files: Files, data_path: str, store_id: bytes) -> FoundRecords:
    """Read the file in a data directory. Raises: FatalError on a disk error."""
    path = join(data_path, PEERS_NAME)
    names = []
    with fatal_on_os_error("read", parent(path)), suppress(FileNotFoundError):
        names = files.list_names(parent(path))
    if basename(path) not in names:
        return FoundRecords(None)
    data = read_whole(files, path)
    with fatal_on_os_error("persist", path):  # its writer may have been killed before this
        files.fsync_dir(parent(path))
    first_copy = data.partition(b"\n")[0] + b"\n"
    second_copy = data[len(data) // 2 :]
    for line in (first_copy, second_copy):
        _, _, after_checksum = line.partition(b" ")
        text = after_checksum[:-1]  # without the line feed
        if line != _with_checksum(text):
            continue
        content = json.loads(text)
        if content["id"] != store_id.hex():
            return FoundRecords(None)
        stores = {int(key, 16): bytes.fromhex(store) for key, store in content["stores"].items()}
        address = Address(*map(tuple, content.get("address", ())))
        admission = AdmissionState(content["standing"])
        had_force_flag = content.get("had_force_flag")
        has_met_data = content.get("has_met_data", False)
        records = Records(admission, stores, address, had_force_flag, has_met_data)
        return FoundRecords(records, is_damaged=data != 2 * line)
    return FoundRecords(None, is_damaged=True)


def _with_checksum(text: bytes) -> bytes:
    return b"%08x %b\n" % (crc32(text), text)

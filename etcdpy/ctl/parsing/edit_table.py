"""The commands and flags for editing and copying keys. etcd's etcdctl does not have them."""

from typing import Final

from etcdpy.ctl.parsing.browse_table import READ_REVISION
from etcdpy.ctl.parsing.command import Command
from etcdpy.ctl.parsing.flags import Flag

_DRY: Final = Flag("dry-run", False, "list the changes without making them")

#: Extension flags of `put`.
PUT_FLAGS: Final = (Flag("ttl", 0, "attach a new lease with this TTL in seconds"),)
#: Extension flags of `del`.
DELETE_FLAGS: Final = (
    Flag("backup", "", "export the keys to this new file before deleting them"),
    _DRY,
    Flag("yes", False, "delete more than 100 keys without asking for confirmation"),
)
#: Extension flags of `watch` and `make-mirror`.
STATE_FLAGS: Final = (
    Flag("state", "", "file that stores the last processed revision, to resume after a restart"),
)

EDITING: Final[tuple[Command, ...]] = (
    Command("export", "[options] <prefix>",
            "Export all keys under a prefix as YAML, or as JSON with -w json",
            "edit.import_export.export", (READ_REVISION,)),
    Command("import", "[options] <file>",
            "Import keys from a YAML or JSON file, such as one written by `etcdctl export`",
            "edit.import_export.import_file", (
        Flag("dest-prefix", "",
             "import the keys under this prefix instead of the one they were exported from"),
        _DRY,
        Flag("prune", False, "delete keys under the exported prefix that are not in the file"),
        Flag("yes", False,
             "allow --prune even if the YAML file may be truncated (it lacks export's last line)"),
    )),
    Command("edit", "<key>", "Edit a key's value in $VISUAL or $EDITOR", "edit.editor.edit"),
    Command("restore", "[options] <prefix>",
            "Revert all keys under a prefix to an earlier revision",
            "edit.import_export.restore", (
        _DRY,
        Flag("rev", 0, "revision to revert to (required)"),
    )),
    Command("copy-v2", "[options] <v2-prefix>",
            "Copy a v2 key or directory into v3 keys, and its TTLs into leases",
            "copy_v2.command.copy_v2", (
        Flag("dest-prefix", "", "write the keys under this prefix instead of their v2 prefix"),
        _DRY,
        Flag("overwrite", False, "replace v3 keys that have another value or expiry"),
        Flag("v2-endpoints", "", "comma-separated endpoints to read from, instead of --endpoints"),
        Flag("v2-user", "", "username[:password] for the v2 API, instead of --user"),
    )),
)  # fmt: skip

"""The commands and flags for editing and copying keys. etcd's etcdctl does not have them."""

from typing import Final

from etcdpy.ctl.parsing.command import Command
from etcdpy.ctl.parsing.flags import Flag

_DRY: Final = Flag("dry-run", False, "only show what would be changed")

#: Extension flags of `put`.
PUT_FLAGS: Final = (Flag("ttl", 0, "end the key after so many seconds"),)
#: Extension flags of `del`.
DELETE_FLAGS: Final = (
    Flag("backup", "", "first save the keys to this new file, as export does"),
    _DRY,
    Flag("yes", False, "do not ask, however many they are"),
)
#: Extension flags of `watch` and `make-mirror`.
STATE_FLAGS: Final = (
    Flag("state", "", "file to remember how far it has come, and to go on from there"),
)

EDITING: Final[tuple[Command, ...]] = (
    Command("export", "[options] <prefix>", "Write keys as YAML, or as JSON with -w json",
            "edit.import_export.export", (
        Flag("rev", 0, "as they were at this revision"),
    )),
    Command("import", "[options] <file>", "Make keys what a file of export says",
            "edit.import_export.import_file", (
        Flag("dest-prefix", "", "in the place of the file's prefix"),
        _DRY,
        Flag("prune", False, "delete what begins with the file's prefix and is not in it"),
        Flag("yes", False, "allow --prune with a YAML file that has no end marker of export"),
    )),
    Command("edit", "<key>", "Change a value in $VISUAL or $EDITOR", "edit.editor.edit"),
    Command("restore", "[options] <prefix>", "Bring keys back to what they were",
            "edit.import_export.restore", (
        _DRY,
        Flag("rev", 0, "the revision whose state is wanted"),
    )),
)  # fmt: skip

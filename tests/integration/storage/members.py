"""Members whose version files are small, so that little data fills many of them."""

from pathlib import Path

from tests.harness.process import Member


def set_file_bytes(member: Member, file_bytes: int | None) -> None:
    """Set the size at which the member starts a new version file; None keeps the real one.

    Compiled modules inline their constants, so in a compiled member it does not affect rewrites.
    """
    if file_bytes is not None:
        member.constants = member.constants | {
            "etcdpy.mvcc.engine.version_file.FILE_BYTES": file_bytes,
            "etcdpy.mvcc.engine.rewriting.SMALL_FILE_BYTES": file_bytes // 16,
        }


def version_files(member: Member) -> list[Path]:
    """Return the member's `.versions` files, oldest first."""
    return sorted((member.data_dir / "member" / "versions").glob("*.versions"))

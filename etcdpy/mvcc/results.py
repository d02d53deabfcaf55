"""What comes of a request, as values: the services write their answers from it.

Versions are as `version` has them.
"""


class Result:
    """`revision` is what the answer's header tells."""

    __slots__ = ("revision",)

    def __init__(self, revision: int) -> None:
        self.revision = revision


class RangeResult(Result):
    """The versions to show, `count` of all selected ones, and whether `limit` has cut some."""

    __slots__ = ("count", "more", "versions")

    def __init__(self, revision: int, versions: list[bytes], count: int, more: bool) -> None:
        self.revision = revision
        self.versions = versions
        self.count = count
        self.more = more


class PutResult(Result):
    """`prev_kv` is the version before, if there was one and it was asked for."""

    __slots__ = ("prev_kv",)

    def __init__(self, revision: int, prev_kv: bytes | None) -> None:
        self.revision = revision
        self.prev_kv = prev_kv


class DeleteResult(Result):
    """How many keys went, and their versions if these were asked for."""

    __slots__ = ("deleted", "prev_kvs")

    def __init__(self, revision: int, deleted: int, prev_kvs: list[bytes]) -> None:
        self.revision = revision
        self.deleted = deleted
        self.prev_kvs = prev_kvs


class TxnResult(Result):
    """Which branch was taken, and the results of its operations."""

    __slots__ = ("responses", "succeeded")

    def __init__(self, revision: int, succeeded: bool, responses: list[Result]) -> None:
        self.revision = revision
        self.succeeded = succeeded
        self.responses = responses


class AlarmResult(Result):
    """Whether the answer tells of the alarm that it was about."""

    __slots__ = ("is_reported",)

    def __init__(self, revision: int, *, is_reported: bool) -> None:
        self.revision = revision
        self.is_reported = is_reported

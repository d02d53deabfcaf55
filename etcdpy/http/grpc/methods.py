"""What a service is to HTTP/2: a method that takes calls, and the errors that end them.

This is the contract between the two, and plain Python on purpose: compiled and interpreted modules
can both make methods of their own.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from etcdpy.http.grpc.calls import Call


class RpcError(Exception):
    """A call fails, with a status that the client gets."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code
        self.text = text


class Method:
    """What answers the calls of one path.  Nothing here may block.

    `take`, `end` and `resume` may raise an RpcError, which ends the call.
    """

    #: Whether a client sends any number of messages; else only the first one is taken.
    is_stream = False
    #: Whether an answer goes on for as long as its client listens: a server that stops ends it.
    is_endless = False
    #: Whether an answer may wait for other clients, as that of a lock does: then it is never slow.
    may_block = False

    def on_message(self, call: "Call", message: bytes) -> None:
        """Take a client's message, and answer now or later."""
        raise NotImplementedError

    def describe(self, _call: "Call") -> dict[str, bytes]:
        """Return what identifies a slow call in the log, such as its key and user.

        It must not raise, and never returns values, passwords or tokens.
        """
        return {}

    def on_half_close(self, call: "Call") -> None:
        """Hear that the client of a stream sends no more."""
        call.finish()

    def resume_writing(self, call: "Call") -> None:
        """Hear that the client has taken all for which `waiting_bytes` was not 0."""

    def on_cancel(self, call: "Call") -> None:
        """Hear that nobody waits any more for the answer to a call that was taken here."""

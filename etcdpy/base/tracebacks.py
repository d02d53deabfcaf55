"""Frees the frames of an expected error without the garbage collector."""


def drop_tracebacks(error: BaseException) -> None:
    """Remove the tracebacks of `error` and of the errors that led to it.

    A function that keeps an error in a variable and raises it later, as aiohttp and urllib3 do,
    forms a cycle: the error holds the frame, and the frame holds the error and all its buffers.
    """
    pending: list[BaseException | None] = [error]
    seen: set[int] = set()
    while pending:
        linked_error = pending.pop()
        if linked_error is not None and id(linked_error) not in seen:
            seen.add(id(linked_error))
            linked_error.__traceback__ = None
            pending += (linked_error.__cause__, linked_error.__context__)

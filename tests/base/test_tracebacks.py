"""An expected error keeps no frame alive."""

from etcdpy.base.tracebacks import drop_tracebacks


def raised():
    try:
        raise ValueError("expected")
    except ValueError as error:
        return error


def test_the_tracebacks_of_all_causes_are_dropped_even_if_they_form_a_cycle():
    first, cause, context = errors = [raised() for _ in range(3)]
    first.__cause__ = cause
    first.__context__ = context
    context.__cause__ = first
    assert all(error.__traceback__ for error in errors)
    drop_tracebacks(first)
    assert not any(error.__traceback__ for error in errors)

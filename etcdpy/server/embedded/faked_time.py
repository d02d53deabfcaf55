"""Loads libraries with the real `datetime` classes while the host program fakes the time.

pydantic remembers the classes that it finds when it is loaded. With freezegun's, the host's own
models could never have a `datetime` field again. msgpack would warn about them.
"""

import datetime


def load_libraries_if_faked() -> None:
    """Do nothing unless the classes have been replaced by subclasses."""
    if datetime.datetime.__module__ == "datetime":
        return
    fakes = {"date": datetime.date, "datetime": datetime.datetime}
    try:
        for name, fake in fakes.items():
            bases = getattr(fake, "__mro__", ())
            real_class = next((base for base in bases if base.__module__ == "datetime"), fake)
            setattr(datetime, name, real_class)
        import msgpack  # noqa: F401, PLC0415 - only now are the classes real
        from pydantic import create_model  # noqa: PLC0415

        create_model("Empty")  # pydantic loads most of its modules for the first model
    finally:
        vars(datetime).update(fakes)

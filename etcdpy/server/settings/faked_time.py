"""Loads pydantic with the real `datetime` classes while the host program fakes the time.

pydantic remembers the classes that it finds when it is loaded. With freezegun's, the host's own
models could never have a `datetime` field again.
"""

import datetime


def load_pydantic_if_faked() -> None:
    """Do nothing unless the classes have been replaced by subclasses."""
    if datetime.datetime.__module__ == "datetime":
        return
    fakes = {"date": datetime.date, "datetime": datetime.datetime}
    try:
        for name, fake in fakes.items():
            bases = getattr(fake, "__mro__", ())
            setattr(datetime, name, next((c for c in bases if c.__module__ == "datetime"), fake))
        from pydantic import create_model  # noqa: PLC0415 - only now are the classes real

        create_model("Empty")  # pydantic loads most of its modules for the first model
    finally:
        vars(datetime).update(fakes)

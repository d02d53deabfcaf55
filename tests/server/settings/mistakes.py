"""Makes a value and wrong names for any setting, so that tests can walk over all of them."""

import json
import random

from etcdpy.server.settings import sources, typos

#: Each setting takes one of these, and changes with it.
VALUES = [
    "true",
    "false",
    "7",
    "7s",
    "3.5.7",
    "http://10.0.0.1:7",
    "existing",
    "exit",
    "on",
    "AllAlpha=true",
]


def changing_value(row):
    for text in VALUES:
        try:
            if row.parse(text) != row.default:
                return text
        except ValueError:
            continue
    raise AssertionError(f"add a value of {row.flag} to VALUES")


def misspell(name):
    """Return the name with a letter missing, doubled, wrong or swapped, and without hyphens."""
    source = random.Random(name)
    places = [at for at in range(len(name) - 1) if name[at : at + 2].isalpha()]
    at = source.choice([at for at in places if name[at] != name[at + 1]])
    before, letter, following, after = name[:at], name[at], name[at + 1], name[at + 2 :]
    middles = (following, letter * 2 + following, "q" + following, following + letter)
    spellings = {before + middle + after for middle in middles} | {name.replace("-", "")}
    unknown = sorted(spellings - {name, *sources.VALUE_TYPES})
    # `discovery-ccert` could stand for two settings.
    return [spelling for spelling in unknown if len(typos.find_meant(spelling)) <= 1]


def as_yaml(key, value):
    for name in reversed(key.split(".")):
        value = {name: value}
    return json.dumps(value)

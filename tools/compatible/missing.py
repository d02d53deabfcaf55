"""Reads lines of `MODULE NAME`, and prints those that cannot be imported.

This is a script, because it must import the candidate's packages and not those of the checkout.
"""

import sys
from importlib import import_module


def can_import(module: str, name: str) -> bool:
    """Return whether `from module import name` works."""
    try:
        return hasattr(import_module(module), name) or bool(import_module(f"{module}.{name}"))
    except ImportError:
        return False


if __name__ == "__main__":
    for line in sys.stdin:
        if not can_import(*line.split()):
            print(line, end="")

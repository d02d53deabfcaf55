"""A fake browser program for the tests of `etcdpy play`."""

from pathlib import Path


def make_fake_browser(path: Path, args: str = '"$@"') -> Path:
    """Create a program that writes `args` to the file `path`.arguments."""
    path.write_text(f'#!/bin/sh\necho {args} > "{path}.arguments"\n')
    path.chmod(0o755)
    return path

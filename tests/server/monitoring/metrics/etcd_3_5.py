"""The metrics of etcd 3.5.16, as recorded in `etcd_3_5.txt`."""

from pathlib import Path

LINES = Path(__file__).with_name("etcd_3_5.txt").read_text().splitlines()
THEIRS = {name: (kind, set(labels)) for name, kind, *labels in map(str.split, LINES)}

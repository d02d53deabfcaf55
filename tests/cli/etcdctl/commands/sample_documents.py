"""Keys and values that are hard to export, for the tests of export and import."""

from hypothesis import strategies as st

from etcdpy.cli.etcdctl.commands.edit.export_writer import document
from etcdpy.pb.messages.kv import KeyValue

#: Fragments that have a special meaning in YAML, in JSON or on a terminal.
PIECES = st.sampled_from(
    [
        *"\n\r\t \x85\u2028\u202e\ufeff:#'\"\\|>{}éa\0\x7f😀",
        "\x1b[2J",
        "---",
        "...",
        "- ",
        "&a",
        "*a",
        "null",
    ]
)
TEXTS = st.lists(PIECES, max_size=8).map("".join).map(str.encode)
DATA = st.one_of(TEXTS, st.binary(max_size=6), st.text(max_size=6).map(str.encode))
KEYS = DATA.filter(bool)


def lines(pairs: dict[bytes, bytes], *, is_json: bool) -> bytes:
    kvs = [KeyValue(key=key, value=value) for key, value in sorted(pairs.items())]
    return "".join(line + "\n" for line in document(b"/", 7, lambda: kvs, is_json=is_json)).encode()

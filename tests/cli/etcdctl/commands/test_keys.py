"""`get` reads a range in pages, unless `--tree` could then see other keys than the range has."""

from itertools import product
from unittest import mock

from etcdpy.cli.etcdctl.client import pages
from etcdpy.cli.etcdctl.commands.kv import keys, range_stream
from etcdpy.pb.requests import RangeRequest


def test_only_a_filtered_or_streamed_tree_needs_one_response(monkeypatch):
    monkeypatch.setattr(pages, "fetch_range", lambda *_: "whole")
    monkeypatch.setattr(pages, "pages", lambda *_, **__: ["part"])
    monkeypatch.setattr(range_stream, "merge", lambda _: "whole")
    monkeypatch.setattr(range_stream, "parts", lambda *_: ["part"])
    for is_tree, is_stream, revision in product((False, True), (False, True), (0, 5)):
        invocation = mock.Mock()
        request = RangeRequest(b"a", b"b")
        invocation.options.is_on = {"tree": is_tree, "stream": is_stream}.get
        invocation.output.format_name = "simple"
        request.min_mod_revision = revision
        expected = "whole" if is_tree and (is_stream or revision) else "part"
        assert keys._responses(invocation, request) == [expected]

"""Checks the errors that the client raises for invalid arguments."""

import re

import pytest


def check_errors(cases):
    for function, kind, text in cases:
        with pytest.raises(kind, match=re.escape(text)) as raised:
            function()
        assert "secret" not in str(raised.value)

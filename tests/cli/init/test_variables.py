"""A member's variables are read as systemd does. `tests/deploy/restart.sh` asks the real one."""

import pytest

from etcdpy.cli.init import variables


@pytest.mark.parametrize(
    ("text", "values"),
    [
        (" A \t= /x \n", {"A": "/x"}),
        ("A=1\rB=2\r\n", {"A": "1", "B": "2"}),
        ("A=a\\ b\\\\c\\ \n", {"A": "a b\\c "}),
        ("A=a\\\n b\\", {"A": "a b"}),
        ("A='a' \"b\" c'd' # e", {"A": "abc'd' # e"}),
        ('A="\\$\\a\\\n\\""', {"A": '$\\a"'}),
        ("A='a\\\nB=b'\nC=", {"A": "a\\\nB=b", "C": ""}),
        ('A="a\nB=b\n', {"A": "a\nB=b\n"}),
        ("export A='\nB=b'\n1C=c\nD\n\u00e9=e", {}),
        ("#A='\n ;B=b\nC=1\nC=2", {"C": "2"}),
    ],
)
def test_a_file_is_read_as_systemd_reads_it(text, values):
    assert variables.parse(text) == values


def test_a_new_value_replaces_the_whole_entry_and_nothing_inside_another():
    text = "# A=0\nA = 'a\nb'\nB='\nA=c'\n"
    assert variables.assign(text, {"A": "1"}) == "# A=0\nA=1\nB='\nA=c'\n"

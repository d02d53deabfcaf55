"""The member rejects the frequent slips with curl, and the curl guide lists those it cannot see."""

import pytest

from tests.examples.reader import MARKS, URLS, Reader, machine, reader

__all__ = ["machine", "reader"]  # fixtures

pytestmark = [pytest.mark.slow, *MARKS]

#: The error code of each command.
REJECTED = {
    "curl $raw/k -d x": 209,
    "curl $raw/k -XPUT -d x -d ttl=60": 210,
    "curl $raw/k -XPUT -d value=x": 210,
    "curl $raw/k -XPUT -d $'value=two\\nlines'": 210,
    "curl $raw/k -XPUT --data-urlencode value=x": 210,
    "curl $raw/config/ -d value=x": 210,
    "curl $raw/new -XPUT -d dir=true": 210,
    "curl $raw/config": 102,
    "curl $raw/confi/": 100,
    "curl $raw//k": 209,
    'curl "$raw/k?wait=true"': 209,
    "curl $raw/k -T /dev/null": 210,
    'curl "$raw/k?prevValue=1+1" -XDELETE': 101,
    'curl "$raw/config/?recursive=true" -XDELETE': 209,
    "curl $keys/k -XPUT -d x": 210,
    "curl $keys/k -XPUT -d 'value=a&b'": 210,
    "curl $keys/app//k -XPUT -d value=x": 209,
    "curl $keys/k -XPUT -d value=x -d TTL=10": 209,
    "curl $keys/k -XPUT -d ttl=100": 210,
    "curl $keys/lock -XPUT -d value=me -d prevExist=false -d ttl=$unset": 209,
}
#: The value that each command leaves in /k.
UNNOTICED = {
    "curl $keys/k -XPUT -d value=1+1": "1 1",
    "curl $raw/k -XPUT --data-urlencode 1/2": "1%2F2",
    "echo text > motd; curl $raw/k -XPUT -d @motd": "text",
    "curl -XPUT -d x $raw/k?ttl=60&prevExist=false; wait": "x",
    "curl $keys/k/$name -XPUT -d value=last": "last",
    "curl $keys/$name/k -XPUT -d value=$text": "",
}


def test_each_mistake_fails_and_changes_nothing(reader: Reader) -> None:
    reader.put("/config/a", "1")
    reader.put("/k", "1+1")
    for command, code in REJECTED.items():
        assert f'{{"errorCode":{code},' in reader.run(URLS + command), command
        assert reader.curl("$raw/") == "config/a=1\nk=1+1\n", command


def test_the_mistakes_of_the_guide_have_the_effect_that_it_describes(reader: Reader) -> None:
    for command, value in UNNOTICED.items():
        reader.run(URLS + command)
        assert reader.curl("$raw/k") == value, command
    reader.curl("-f $keys/new -d value=x")
    assert '"errorCode":102,' in reader.curl("$keys/new -XPUT -d value=x")


def test_a_value_may_look_like_a_form_if_it_is_not_sent_as_one(reader: Reader) -> None:
    for options, value in [
        ("-H Content-Type:text/plain -d value=x", "value=x"),
        ("-H Content-Type:text/plain -d dir=true", "dir=true"),
        ("-T - <<< value=x", "value=x\n"),
        ("--data-binary @- <<< value=1", "value=1\n"),
    ]:
        reader.curl(f"-f $raw/k -XPUT {options}")
        assert reader.curl("$raw/k") == value

"""Each revision maps to the serial numbers of its changes, also after the oldest are dropped."""

from random import Random

import pytest

from etcdpy.mvcc.revisions import Revisions


@pytest.mark.parametrize("first", [2, 10**12])
def test_revisions_grow_at_the_end_and_are_dropped_from_the_beginning(first: int) -> None:
    random = Random(first)
    revisions = Revisions(first, 7)
    begins = {first: 7}
    assert (revisions.last, revisions.begin(first)) == (first - 1, 7)
    for revision in range(first, first + 200):
        count = random.choice([1, 1, 1, 2, 500])
        revisions.append(count)
        begins[revision + 1] = begins[revision] + count
        if random.random() < 0.1:
            oldest = random.randint(revisions.first, revision)
            revisions.drop_before(oldest)
            begins = {each: serial for each, serial in begins.items() if each >= oldest}
        assert (revisions.first, revisions.last) == (min(begins), revision)
        assert {each: revisions.begin(each) for each in begins} == begins
        assert revisions.begin(0) == begins[revisions.first]
        assert revisions.end == begins[revision + 1]
        expected = [
            each
            for each in range(revisions.first, revision + 1)
            for _ in range(begins[each], begins[each + 1])
        ]
        low, high = sorted(random.randint(0, len(expected)) for _ in range(2))
        base = begins[revisions.first]
        assert revisions.list_between(base + low, base + high) == expected[low:high]
        assert revisions.list_between(base, revisions.end) == expected

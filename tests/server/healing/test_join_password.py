"""Which passwords give a joiner a valid proof."""

import asyncio

import bcrypt
import pytest

from etcdpy.base.levels import LATEST
from etcdpy.server.healing.join_password import PasswordChecker, PasswordProver, salts_of
from etcdpy.server.healing.join_protocol import JoinRequest

REQUEST = JoinRequest(bytes(16), "a", ("http://a:2380",), (), LATEST)


@pytest.mark.parametrize(
    ("stored", "in_file", "is_proven"),
    [("new", "new", True), ("old", "new", False), ("", "\0", False)],
    ids=["corrected", "replaced", "empty"],
)
def test_a_proof_comes_from_the_present_password_unless_that_is_empty(stored, in_file, is_proven):
    hashes = [bcrypt.hashpw(stored.encode(), bcrypt.gensalt(4)).decode()]
    contents = iter(("old", in_file))

    async def reread(_known):
        return next(contents)

    async def join():
        prover = PasswordProver("old", reread)
        await prover.prove(REQUEST, salts_of(hashes))
        proofs = await prover.prove(REQUEST, salts_of(hashes))
        return await PasswordChecker().check(REQUEST._replace(password_proofs=proofs), hashes)

    assert (asyncio.run(join()) is not None) == is_proven

"""Runs an earlier release's tests of public interfaces against today's packages.

Today's tests can be edited to fit a change that breaks a program. Those of a release cannot.

`project` unpacks the release into a temporary directory, and replaces its `etcdpy` and
`etcdpy_pytest` with those of the working tree. `selection` chooses the tests; add a new way to
start processes to its table. They include all recordings of etcd, but no other soak tests and none
that need the real etcd. Of the rest, only those that `edits` finds run, unless you name tests or
pass `--all`.

If an internal name is gone, only the tests that use it fail, with a `NameError`. The imports in the
release's manual and examples are not changed, since they stand for users' programs.

    make compatible ARGS=--list    only lists the tests
    make compatible ARGS='--all --against 1781f1a9 --candidate 7bc1e174 --allowed /dev/null'

The second tests one commit with the tests of another, and allows no failure.
"""

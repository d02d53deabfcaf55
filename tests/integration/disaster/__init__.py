"""A cluster ships to S3 under faults, loses all its disks, and is restored.

`clients` write and fill in a `history.History`, `campaign` injects the faults, and `restores`
compares what `etcdpy restore` returns with that history.

The S3 server is `weed` from the PATH, or else SeaweedFS from conda-forge, which `micromamba`
installs in `build/`. Without either the tests are skipped, except for `test_target_faults.py`. A
round takes about four minutes.
"""

"""The recorded etcdctl sessions, and the steps in which our etcdctl differs from them."""

#: Steps in which our server deliberately differs from the recorded one.
KNOWN = {
    # An update does not turn a learner into a voter, and URLs are sorted.
    ("member", 25),
    # An unknown member is reported as such, whatever the state of the others.
    ("member", 33),
    # The member is already a voter, so it is not reported as a lagging learner.
    ("cluster", 17),
    # Our data directories have no database file to inspect or restore.
    *(("alarm_defrag_snapshot", step) for step in (54, 55, 62)),
    # For the same reason, there is nothing to defragment.
    ("alarm_defrag_snapshot", 63),
    # `etcdutl hashkv` came with etcd 3.6.
    ("alarm_defrag_snapshot", 66),
}
#: Steps that set both a flag and its variable. etcd's etcdctl rejects that; ours uses the flag.
SHADOWED = {("global_flags", 15), ("global_flags", 17), ("auth", 148)}
#: Steps that etcd 3.5's tools reject and ours accept: an unknown ETCDCTL_API, and a restore without
#: --data-dir, or with --name but no --initial-cluster.
RELAXED = {
    *(("global_flags", step) for step in (28, 29)),
    *(("alarm_defrag_snapshot", step) for step in (49, 58)),
}
#: Steps with an empty password or surplus words, which ours rejects, and their replacements.
REPLACED = {
    ("put_get", 43): ["put", "foo", "a"],
    ("auth", 16): ["user", "add", "dave", "--no-password"],
    ("auth", 94): ["user", "add", "iris", "--no-password"],
}
#: Steps with a mistake that ours reports itself, and the exit code.
MISTYPED = {
    # An unknown subcommand
    **dict.fromkeys([("global_flags", 62), ("global_flags", 78), ("endpoint", 24)], 1),
    **dict.fromkeys([("alarm_defrag_snapshot", 38), ("alarm_defrag_snapshot", 69)], 1),
    ("help", 57): 1,
    # A surplus argument
    **dict.fromkeys([("alarm_defrag_snapshot", 13), ("check", 3)], 128),
    # An empty key
    **dict.fromkeys([("put_get", 32), ("del", 39), ("del", 41)], 128),
}
#: Steps in which ours omits etcd's first notice: of a delay in 3.6, or before a usage error.
WITHOUT_NOTICE = {("del", 22), ("alarm_defrag_snapshot", 29)}
#: Steps in which no server is reachable. The recorded exit code is 1, and ours is 2.
UNREACHED = {
    *(("endpoint", step) for step in (28, 32, 33, 35, 36, 37, 38, 40)),
    *(("global_flags", step) for step in (13, 14, 38)),
}
#: The errors of steps that etcd 3.5.16 accepted, and that need a permission since 3.5.28.
REJECTED = {
    **{("auth", step): "etcdserver: user name is empty" for step in (129, 133, 137)},
    ("auth", 132): "failed to grant lease (etcdserver: user name is empty)",
    ("auth", 138): "etcdserver: permission denied",
}

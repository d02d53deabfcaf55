"""The recorded etcdctl sessions, and the steps in which our etcdctl differs from them."""

#: Where our servers differ from the one that was recorded, and mean to.
KNOWN = {
    # An update leaves a learner a learner, and URLs are in order.
    ("member", 25),
    # There is no such member, whatever the others are.
    ("member", 33),
    # The member votes; it is no learner that lags.
    ("cluster", 17),
    # Our directories have no database file that could be looked at or restored.
    *(("alarm_defrag_snapshot", step) for step in (54, 55, 62)),
    # So we say that there is nothing to defragment.
    ("alarm_defrag_snapshot", 63),
    # `etcdutl hashkv` came with etcd 3.6.
    ("alarm_defrag_snapshot", 66),
}
#: Where a flag and its variable are both set: that was refused, and ours goes by the flag.
SHADOWED = {("global_flags", 15), ("global_flags", 17), ("auth", 148)}
#: Where no server can be reached: the recorded exit code is 1, ours 2.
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

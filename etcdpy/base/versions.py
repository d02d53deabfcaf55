"""The version of etcdpy, and the etcd versions that it reports."""

__version__ = "2.2.0"

#: The etcd version that clients see, unless `--reported-version` overrides it.
ETCD_VERSION = "3.7.1"
#: The version that members send to each other. It does not follow `ETCD_VERSION`, because members
#: of earlier releases cannot run in a cluster that has agreed on a newer version.
PEER_VERSION = "3.5.24"
#: The cluster version that members of this release agree on, and that snapshot files contain.
CLUSTER_VERSION = PEER_VERSION.rpartition(".")[0] + ".0"

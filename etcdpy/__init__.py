"""etcdpy: the etcd v2 server in Python.  Importing it does nothing but name the version."""

__version__ = "0.1.0"

#: The etcd version that clients see, unless `--reported-version` names another.
ETCD_VERSION = "3.7.1"
#: The version that members send to each other.  Released members refuse to run in a cluster that
#: has agreed on a newer one, so it does not follow `ETCD_VERSION`.
PEER_VERSION = "3.5.24"
#: The cluster version that members of this release agree on, and that backups contain.
CLUSTER_VERSION = PEER_VERSION.rpartition(".")[0] + ".0"

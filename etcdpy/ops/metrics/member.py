"""The table of all of a member's metrics. A member imports it after it has started."""

from etcdpy.ops.metrics.audit import AUDIT
from etcdpy.ops.metrics.backup import BACKUP
from etcdpy.ops.metrics.disk_space import DISK_SPACE
from etcdpy.ops.metrics.engine import ENGINE
from etcdpy.ops.metrics.etcd import ETCD
from etcdpy.ops.metrics.healing import HEALING
from etcdpy.ops.metrics.keys import KEYS
from etcdpy.ops.metrics.own import ETCDPY
from etcdpy.ops.metrics.requests import REQUESTS
from etcdpy.ops.metrics.v3 import V3

#: Dashboards and alerts depend on their names.
METRICS = (*ETCD, *V3, *KEYS, *REQUESTS, *ETCDPY, *ENGINE, *DISK_SPACE, *HEALING, *BACKUP, *AUDIT)

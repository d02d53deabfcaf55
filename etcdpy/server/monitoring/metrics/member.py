"""The table of all of a member's metrics. A member imports it after it has started."""

from etcdpy.server.monitoring.metrics.audit import AUDIT
from etcdpy.server.monitoring.metrics.backup import BACKUP
from etcdpy.server.monitoring.metrics.disk_space import DISK_SPACE
from etcdpy.server.monitoring.metrics.engine import ENGINE
from etcdpy.server.monitoring.metrics.etcd import ETCD
from etcdpy.server.monitoring.metrics.healing import HEALING
from etcdpy.server.monitoring.metrics.keys import KEYS
from etcdpy.server.monitoring.metrics.own import ETCDPY
from etcdpy.server.monitoring.metrics.queues import WAITING
from etcdpy.server.monitoring.metrics.requests import REQUESTS
from etcdpy.server.monitoring.metrics.v3 import V3

#: Dashboards and alerts depend on the names of these metrics.
METRICS = (
    *(*ETCD, *V3, *KEYS, *REQUESTS),
    *(*ETCDPY, *WAITING, *ENGINE, *DISK_SPACE, *HEALING, *BACKUP, *AUDIT),
)

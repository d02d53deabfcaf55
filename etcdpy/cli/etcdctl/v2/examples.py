"""The examples and long descriptions in the help for the v2 API, by command name.

Every command needs an example, and a test parses each one.
"""

from typing import Final

DESCRIPTIONS: Final = {
    "exec-watch": """The command runs with ETCD_WATCH_ACTION, ETCD_WATCH_MODIFIED_INDEX,
ETCD_WATCH_KEY and ETCD_WATCH_VALUE in its environment.

Write `exec-watch KEY -- COMMAND`, or put the key last: `exec-watch -- COMMAND KEY`.""",
}

EXAMPLES: Final = {
    "backup": "ETCDCTL_API=2 etcdctl backup --data-dir default.etcd --backup-dir backup.etcd",
    "cluster-health": "ETCDCTL_API=2 etcdctl cluster-health",
    "export": """ETCDCTL_API=2 etcdctl export /app
ETCDCTL_API=2 etcdctl -o json export /""",
    "import": """ETCDCTL_API=2 etcdctl import app.yml --prune --dry-run
ETCDCTL_API=2 etcdctl import --snap old.snapshot""",
    "diff": "ETCDCTL_API=2 etcdctl diff app.yml",
    "restore": """ETCDCTL_API=2 etcdctl restore /app --from backups --time 14:02
ETCDCTL_API=2 etcdctl restore /app --from backups --time 14:02 --overwrite --prune""",
    "mk": """ETCDCTL_API=2 etcdctl mk /app/owner alice
ETCDCTL_API=2 etcdctl mk --in-order /queue job1""",
    "mkdir": "ETCDCTL_API=2 etcdctl mkdir /app",
    "rm": """ETCDCTL_API=2 etcdctl rm /app/name
ETCDCTL_API=2 etcdctl rm --recursive /app""",
    "rmdir": "ETCDCTL_API=2 etcdctl rmdir /app",
    "get": "ETCDCTL_API=2 etcdctl get /app/name",
    "ls": "ETCDCTL_API=2 etcdctl ls --recursive --sort /app",
    "set": """ETCDCTL_API=2 etcdctl set /app/name shop
ETCDCTL_API=2 etcdctl set /app/state running --swap-with-value ready --ttl 60""",
    "setdir": "ETCDCTL_API=2 etcdctl setdir /app",
    "update": "ETCDCTL_API=2 etcdctl update /app/name store",
    "updatedir": "ETCDCTL_API=2 etcdctl updatedir /app --ttl 60",
    "watch": "ETCDCTL_API=2 etcdctl watch --forever --recursive /app",
    "exec-watch": """ETCDCTL_API=2 etcdctl exec-watch /app/name -- printenv ETCD_WATCH_VALUE
ETCDCTL_API=2 etcdctl exec-watch --recursive /app -- printenv ETCD_WATCH_KEY""",
    "member list": "ETCDCTL_API=2 etcdctl member list",
    "member add": "ETCDCTL_API=2 etcdctl member add node4 http://10.0.0.4:2380",
    "member remove": "ETCDCTL_API=2 etcdctl member remove 8e9e05c52164694d",
    "member update": "ETCDCTL_API=2 etcdctl member update 8e9e05c52164694d http://10.0.0.5:2380",
    "user add": """ETCDCTL_API=2 etcdctl user add alice
ETCDCTL_API=2 etcdctl user add app --read /config --readwrite /services""",
    "user get": "ETCDCTL_API=2 etcdctl user get alice",
    "user list": "ETCDCTL_API=2 etcdctl user list",
    "user remove": "ETCDCTL_API=2 etcdctl user remove alice",
    "user grant": "ETCDCTL_API=2 etcdctl user grant alice --roles developer",
    "user revoke": "ETCDCTL_API=2 etcdctl user revoke alice --roles developer",
    "user passwd": "ETCDCTL_API=2 etcdctl user passwd alice",
    "role add": "ETCDCTL_API=2 etcdctl role add developer",
    "role get": "ETCDCTL_API=2 etcdctl role get developer",
    "role list": "ETCDCTL_API=2 etcdctl role list",
    "role remove": "ETCDCTL_API=2 etcdctl role remove developer",
    "role grant": "ETCDCTL_API=2 etcdctl role grant developer --path '/app/*' --readwrite",
    "role revoke": "ETCDCTL_API=2 etcdctl role revoke developer --path '/app/*' --write",
    "auth enable": """ETCDCTL_API=2 etcdctl user add root
ETCDCTL_API=2 etcdctl auth enable""",
    "auth disable": "ETCDCTL_API=2 etcdctl --username root auth disable",
    "help": "ETCDCTL_API=2 etcdctl help member add",
}

"""Scripts that make common v3 API calls, each with a third-party client library.

`test_clients.py` runs each on etcdpy and on etcd, and compares the output line by line. A script
gets the members' URLs, with the leader's first. It makes a round of calls, has the leader killed
and restarted, and repeats the round. Some scripts hold leases and locks meanwhile. Scenarios under
load are in `libraries/`.

The Python scripts run in their own environments, and import only their client and `reporting`.

No script covers these features of the clients:
- users, roles and `Authenticate`;
- `snapshot`, `hash`, `defragment`, `move_leader`, and alarms other than listing them;
- adding, removing and updating members;
- `lock`, `unlock` and `with_lock` of etcd-client-py, which use the server's Lock service.
"""

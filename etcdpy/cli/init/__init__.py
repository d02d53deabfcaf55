"""`etcdpy init` writes a cluster's secrets and settings, and `install` and `run` start its members.

The cluster's folder holds the `Plan`, the shared settings, the CA, the secrets and a folder for
each machine. `uninstall` removes what `install` has written. Each command can be repeated, also
after an interruption. Only `uninstall` discards a secret or an operator's edit, and a machine's
folder never has the CA's key.
"""

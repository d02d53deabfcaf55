"""What the system refuses, as Go says it: scripts know these words from etcd."""

import os


def reason_of(error: OSError) -> str:
    """Return the system's reason alone, in lower case: `no such file or directory`."""
    # By the number, for event loops put other words; but TLS and name servers have their own.
    if error.errno and type(error).__module__ == "builtins":
        return os.strerror(error.errno).lower()
    return (error.strerror or str(error)).lower()


def describe_dial(address: str, error: OSError) -> str:
    """Return why there is no connection to `address`, a `host:port`."""
    if not error.errno or error.errno < 0:  # a bound of ours, or no address of the host
        words = "i/o timeout" if isinstance(error, TimeoutError) else str(error)
        return f"dial tcp {address}: {words}"
    return f"dial tcp {address}: connect: {reason_of(error)}"

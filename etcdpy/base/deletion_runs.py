"""Decides which deletions of single keys belong together, for `top` and `backup log`.

The console's keys/restore.js has the same families.
"""

from typing import Final

#: A longer pause ends a run. Kubernetes' namespace controller pauses for 5 s.
RUN_GAP_MS: Final = 7000

KUBERNETES_ROOT: Final = b"/registry/"
NAMESPACES: Final = KUBERNETES_ROOT + b"namespaces/"


def family_of(key: bytes) -> bytes:
    """Return what the keys of one run share: the top directory, or Kubernetes' namespace.

    Kubernetes' API server deletes for all of its users, so its runs cannot be told apart by client.
    """
    if key.startswith(KUBERNETES_ROOT):
        # A namespace's own key ends with its name. An object's key ends with NAMESPACE/NAME.
        parts = key.split(b"/")
        namespace = parts[-1] if key.startswith(NAMESPACES) else parts[-2]
        return KUBERNETES_ROOT + namespace
    return key[: key.find(b"/", 1) + 1]

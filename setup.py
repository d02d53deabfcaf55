"""Optional build step: with ETCDPY_COMPILE=1, compile the hot modules to machine code.

    ETCDPY_COMPILE=1 pip install .

mypyc compiles the same typed source. This needs a C compiler and the Python headers, and takes a
few minutes. All other modules stay plain Python, as does the whole package without the variable.
The rest of the build configuration is in pyproject.toml.

The list covers the modules on the path of a request or a batch. It omits code that plain Python
subclasses or replaces (errors) and code that mypyc cannot compile (generic data classes). Only
compiled classes can subclass a compiled class, so all v3 services are listed.
"""

import gc
import os
import sys
import tomllib
from glob import glob
from pathlib import Path

from setuptools import setup

_BUNDLES = 6
_PATTERNS = (
    "activity/latencies",
    "activity/limits",
    "activity/origin",
    "activity/prefixes",
    "activity/snapshot",
    "activity/table",
    "activity/usage",
    "activity/audit/fields",
    "activity/audit/log",
    "base/blocks",
    "base/bolt/writer",
    "base/durations",
    "base/gojson/writer",
    "base/histograms",
    "base/machine",
    "base/idle_time",
    "consensus/*",
    "http/body_buffer",
    "http/busy_wait",
    "http/chunks",
    "http/connection",
    "http/cors_and_hosts",
    "http/exchange",
    "http/form",
    "http/grpc/admission",
    "http/grpc/calls",
    "http/grpc/connection",
    "http/grpc/deadlines",
    "http/grpc/health",
    "http/grpc/http_call",
    "http/grpc/messages",
    "http/grpc/metering",
    "http/grpc/metrics",
    "http/grpc/ping_policy",
    "http/grpc/reader",
    "http/grpc/receive_queue",
    "http/grpc/rejections",
    "http/grpc/request_head",
    "http/grpc/send_queue",
    "http/grpc/sender",
    "http/grpc/server",
    "http/http2/frames",
    "http/http2/header_blocks",
    "http/http2/hpack",
    "http/http2/huffman",
    "http/http2/rate_limit",
    "http/http2/translation",
    "http/limit_tracking",
    "http/protocol_detection",
    "http/receiver",
    "http/request_head",
    "http/send_timeout",
    "http/server",
    "http/slow_log",
    "http/stream",
    "http/target",
    "http/traffic",
    "http/wire",
    "http/write_batch",
    "mvcc/*",
    "mvcc/*/*",
    "pb/base",
    "pb/first_key",
    "pb/interval",
    "pb/keep_alive",
    "pb/requests",
    "pb/tags",
    "pb/txn",
    "pb/wire",
    "peers/admission",
    "peers/frames",
    "peers/outbox",
    "peers/stats",
    "peers/stream",
    "peers/transport",
    "play/server",
    "proxy/grpc/server",
    "proxy/v2/server",
    "replica/apply",
    "replica/entries",
    "replica/level",
    "replica/linearizer",
    "replica/proposer",
    "run/replica",
    "store/record",
    "store/replay",
    "store/spans",
    "store/storage",
    "store/view",
    "store/wal",
    "tls/records",
    "tls/session",
    "tree/*",
    "v2/audit/keys",
    "v2/auth/access",
    "v2/auth/rules",
    "v2/auth/store",
    "v2/backend",
    "v2/events",
    "v2/keys",
    "v2/keys_api",
    "v2/listing",
    "v2/metering",
    "v2/notifier",
    "v2/own_member",
    "v2/params",
    "v2/quota",
    "v2/routes",
    "v2/server",
    "v2/watch",
    "v3/responses",
    "v3/audit/proposals",
    "v3/audit/subjects",
    "v3/auth/service",
    "v3/watch/blocked",
    "v3/context",
    "v3/cluster",
    "v3/maintenance/downgrade",
    "v3/maintenance/hashing",
    "v3/headers",
    "v3/kv",
    "v3/lease/service",
    "v3/lease/leader_queries",
    "v3/lease/lessor",
    "v3/maintenance/service",
    "v3/own_member",
    "v3/quota",
    "v3/range_stream",
    "v3/reads",
    "v3/watch/subscription",
    "v3/watch/dispatcher",
    "v3/watch/memory",
    "v3/scheduler",
    "v3/waiters",
    "v3/watch/service",
)


def _paths() -> list[str]:
    """Return the files to compile, excluding each package's `__init__.py`."""
    paths = [path for one in _PATTERNS for path in sorted(glob(f"etcdpy/{one}.py"))]
    return [path for path in paths if not path.endswith("__init__.py")]


def _bundle(sources: list[str]) -> list[str]:
    """Combine the C sources into a few files with `#include`, and return their paths.

    Compiling each source separately spends a third of the time rereading the shared declarations.
    Compiling them as a single file takes 1.5 GB of memory.
    """
    bundles = [Path("build", f"bundle{number}.c") for number in range(_BUNDLES)]
    for number, bundle in enumerate(bundles):
        paths = [Path(source).resolve() for source in sources[number::_BUNDLES]]
        bundle.write_text("".join(f'#include "{path}"\n' for path in paths))
    return list(map(str, bundles))


def _options() -> dict[str, object]:
    """Return the extra arguments for `setup()`."""
    if os.environ.get("ETCDPY_COMPILE", "") in ("", "0"):
        return {}
    try:
        from mypyc.build import mypycify
    except ImportError:  # pip queries the build requirements before installing them
        project = tomllib.loads(Path("pyproject.toml").read_text())["project"]
        # mypyc type-checks the code, so all imported packages must be installed.
        types = ["types-PyYAML>=6.0", "types-protobuf>=6.32"]
        libraries = [*project["dependencies"], *project["optional-dependencies"]["websocket"]]
        return {"setup_requires": ["mypy>=2.5,<3", *types, *libraries]}
    if "dist_info" in sys.argv:  # pip's separate metadata step needs no compilation
        return {}
    gc.disable()  # mypyc's objects live until exit, so garbage collection only wastes seconds
    # Most run time is spent in CPython's object code. Level 1, used for wheels, takes a third
    # longer to compile and cuts our share of a request by a tenth. Level 2 gains nothing more.
    level = os.environ.get("ETCDPY_COMPILE_LEVEL", "g")
    library, *loaders = modules = mypycify(
        _paths(), opt_level=level, debug_level="0", group_name="etcdpy", multi_file=True
    )
    shared = [one for one in library.sources if "___" not in Path(one).name]  # runtime files
    library.sources = shared + _bundle([one for one in library.sources if one not in shared])
    # Warnings about generated code are not useful, and checking for them takes time.
    library.extra_compile_args = [*library.extra_compile_args, "-Wno-all"]
    for loader in loaders:  # tiny per-module stubs that need only the limited Python API
        loader.extra_compile_args = ["-O0", "-g0", "-DPy_LIMITED_API=0x030B0000"]
    return {"ext_modules": modules}


setup(**_options())

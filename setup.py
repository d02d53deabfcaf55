"""The production build: with ETCDPY_COMPILE=1, compile the hot modules to machine code.

    ETCDPY_COMPILE=1 pip install .

mypyc compiles the same typed source. This needs a C compiler and the Python headers, and takes a
few minutes. All other modules stay plain Python, as does the whole package without the variable.
Every build also copies the manual into the package. The rest of the build configuration is in
pyproject.toml.

mypyc generates one library with all the code, and for each module a loader that imports it.

The list covers the modules on the path of a request or a batch. It omits code that plain Python
subclasses or replaces (errors) and code that mypyc cannot compile (generic data classes). Only
compiled classes can subclass a compiled class, so all v3 services are listed.

A compiled module must not define a generic dataclass or an async generator, name an attribute after
a C keyword, or annotate a named tuple as a plain tuple. Outside a condition, it must not mix
integers and booleans in an `or` expression. Once a function has set or tested an optional
attribute, it must not test it again after a call that may change it;
`tests/style/test_compiled_narrowing.py` finds such tests.

Two more rules apply on a hot path:

- mypyc leaves the generated constructor of a named tuple or dataclass interpreted. If a profile
  shows one, write `__init__` out.
- mypyc compiles a `%` format only if it is a literal, and looks up every constant that is not
  `Final`. A test cannot override a `Final` constant in the compiled build.
"""

import gc
import os
import re
import shutil
import sys
import tomllib
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from glob import glob
from pathlib import Path

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext
from setuptools.command.build_py import build_py

#: Each bundle rereads the shared declarations, but fewer bundles need more memory each.
_BUNDLES = 8
#: The memory that the compiler needs for one bundle, with a margin.
_JOB_BYTES = 512 * 2**20
#: Loaders that share a binary. Each gets its own copy, so this also limits the size of a wheel.
_LOADERS_PER_GROUP = 16
# The loaders are tiny, and need only the limited Python API.
_LOADER_FLAGS = ["-O0", "-g0", "-DPy_LIMITED_API=0x030E0000"]
_PATTERNS = (
    "http/usage/latencies",
    "http/usage/limits",
    "http/usage/origin",
    "http/usage/prefixes",
    "http/usage/summary",
    "http/usage/table",
    "http/usage/usage",
    "server/audit/fields",
    "server/audit/log",
    "base/blocks",
    "base/deletion_runs",
    "base/bolt/writer",
    "base/go/durations",
    "base/go/gojson/writer",
    "base/histograms",
    "base/machine",
    "base/fair_queue",
    "consensus/*",
    "server/healing/change_checksums",
    "server/healing/waiting_server",
    "http/messages/body_buffer",
    "http/http1/chunks",
    "http/http1/connection",
    "http/cors_and_hosts",
    "http/exchange",
    "http/messages/form",
    "http/grpc/admission",
    "http/grpc/calls",
    "http/grpc/connection",
    "http/grpc/deadlines",
    "http/grpc/health",
    "http/grpc/http_call",
    "http/grpc/local_call",
    "http/grpc/messages",
    "http/grpc/metering",
    "http/grpc/metrics",
    "http/grpc/opening",
    "http/grpc/overtaking",
    "http/grpc/ping_policy",
    "http/grpc/reader",
    "http/grpc/receive_queue",
    "http/grpc/rejections",
    "http/grpc/request_head",
    "http/grpc/requester",
    "http/grpc/send_queue",
    "http/grpc/sender",
    "http/grpc/server",
    "http/http2/frames",
    "http/http2/header_blocks",
    "http/http2/hpack",
    "http/http2/huffman",
    "http/http2/rate_limit",
    "http/http2/translation",
    "http/overload/large_requests",
    "http/overload/limit_tracking",
    "http/sockets/protocol_detection",
    "http/overload/read_budget",
    "http/http1/receiver",
    "http/messages/request_head",
    "http/overload/send_timeout",
    "http/server",
    "http/overload/slow_log",
    "http/stream",
    "http/messages/target",
    "http/messages/wire",
    "http/sockets/write_batch",
    "mvcc/*",
    "mvcc/*/*",
    "pb/base",
    "pb/first_key",
    "pb/interval",
    "pb/keep_alive",
    "pb/requests",
    "pb/single_key",
    "pb/tags",
    "pb/txn",
    "pb/wire",
    "cluster/peers/frames",
    "cluster/peers/outbox",
    "cluster/peers/stats",
    "cluster/peers/stream",
    "cluster/peers/transport",
    "cluster/peers/validation",
    "cli/play/server",
    "server/proxy/grpc/server",
    "server/proxy/v2/server",
    "cluster/apply/applier",
    "cluster/apply/entries",
    "cluster/apply/level",
    "cluster/apply/linearizer",
    "cluster/apply/proposer",
    "cluster/apply/write_queue",
    "cluster/apply/write_window",
    "server/replica/compaction_runner",
    "server/replica/db_size",
    "server/replica/notifier",
    "server/replica/replica",
    "server/replica/state",
    "store/wal/record",
    "store/wal/replay",
    "store/wal/spans",
    "store/storage",
    "store/wal/view",
    "store/wal/writer",
    "http/tls/records",
    "http/tls/session",
    "tree/*",
    "server/v2/audit/keys",
    "server/access/checks",
    "server/access/policy",
    "server/access/v2/authorizer",
    "server/access/v2/rules",
    "server/access/v2/store",
    "server/v2/backend",
    "server/v2/deletions",
    "server/v2/events",
    "server/v2/plans",
    "server/v2/keys_api",
    "server/v2/large_bodies",
    "server/v2/listing",
    "server/v2/listing_body",
    "server/v2/metering",
    "server/v2/member_backend",
    "server/v2/misspelt_reads",
    "server/v2/mistakes",
    "server/v2/params",
    "server/v2/quorum_reads",
    "server/v2/quota",
    "server/v2/raw",
    "server/v2/reading",
    "server/v2/responses",
    "server/v2/routes",
    "server/router",
    "server/v2/traffic",
    "server/v2/waiting",
    "server/v2/watch",
    "server/v2/writing",
    "server/v3/responses",
    "server/v3/audit/proposals",
    "server/v3/audit/subjects",
    "server/v3/auth/root_change",
    "server/v3/auth/service",
    "server/v3/watch/blocked",
    "server/v3/context",
    "server/v3/deletions",
    "server/v3/cluster",
    "server/v3/maintenance/downgrade",
    "server/v3/maintenance/hashing",
    "server/v3/headers",
    "server/v3/kv",
    "server/v3/lease/service",
    "server/v3/lease/leader_queries",
    "server/v3/lease/lessor",
    "server/v3/lease/backlog",
    "server/v3/lease/clock",
    "server/v3/lease/unapplied",
    "server/v3/maintenance/service",
    "server/v3/metering",
    "server/v3/member_backend",
    "server/v3/prechecks",
    "server/v3/quota",
    "server/v3/range_stream",
    "server/v3/read_jobs",
    "server/v3/reads",
    "server/v3/watch/subscription",
    "server/v3/watch/lanes",
    "server/v3/watch/dispatcher",
    "server/v3/watch/memory",
    "server/v3/scheduler",
    "server/v3/waiters",
    "server/v3/write_responses",
    "server/v3/watch/service",
)


def _paths() -> list[str]:
    """Return the files to compile, excluding each package's `__init__.py`."""
    paths = [path for one in _PATTERNS for path in sorted(glob(f"etcdpy/{one}.py"))]
    return [path for path in paths if not path.endswith("__init__.py")]


def _count_jobs(root: Path = Path("/")) -> int:
    """Return how many compilers fit the CPUs and the memory of this machine or container."""
    has_affinity = hasattr(os, "sched_getaffinity")
    limits = [len(os.sched_getaffinity(0)) if has_affinity else os.cpu_count() or 1]
    with suppress(OSError, IndexError):
        available_kib = re.findall(r"MemAvailable: +(\d+)", (root / "proc/meminfo").read_text())[0]
        limits.append(int(available_kib) * 1024 // _JOB_BYTES)
    cgroup = root / "sys/fs/cgroup"
    with suppress(OSError, ValueError):  # "max" means that there is no limit
        quota_us, period_us = map(int, (cgroup / "cpu.max").read_text().split())
        limits.append(-(-quota_us // period_us))
    with suppress(OSError, ValueError, IndexError):
        # `memory.current` would include the page cache, which the kernel can reclaim.
        used_bytes = int((cgroup / "memory.stat").read_text().partition("anon ")[2].split()[0])
        limits.append((int((cgroup / "memory.max").read_text()) - used_bytes) // _JOB_BYTES)
    return max(1, min(limits))


def _include(source: str) -> str:
    return f'#include "{Path(source).resolve()}"\n'


def _bundle(sources: list[str]) -> list[str]:
    """Combine the C sources into a few files of similar size, and return their paths.

    Compiling each source separately spends a third of the time rereading the shared declarations.
    """
    parts: list[list[str]] = [[] for _ in range(min(_BUNDLES, len(sources)))]
    for source in sorted(sources, key=os.path.getsize, reverse=True):
        min(parts, key=lambda part: sum(map(os.path.getsize, part))).append(source)
    bundles = [Path("build", f"bundle{number}.c") for number in range(len(parts))]
    for bundle, part in zip(bundles, parts, strict=True):
        bundle.write_text("".join(map(_include, part)))
    return list(map(str, bundles))


def _group(loaders: list[Extension]) -> list[list[Extension]]:
    """Return groups of loaders that can share a binary.

    Python finds a loader's entry point by the last part of the module's name, so these must differ.
    """
    groups: list[dict[str, Extension]] = []
    for loader in loaders:
        name = loader.name.rpartition(".")[2]
        fitting = [one for one in groups if name not in one and len(one) < _LOADERS_PER_GROUP]
        if fitting:
            fitting[0][name] = loader
        else:
            groups.append({name: loader})
    return [list(group.values()) for group in groups]


class _ParallelBuild(build_ext):
    """Compiles on all CPUs. The `parallel` option would leave the library to a single one."""

    def build_extensions(self) -> None:
        """Build the library, which is the first extension, and the loaders."""
        library, *loaders = self.extensions
        # Created here because the threads would race to create it.
        Path(self.build_temp, "build").mkdir(parents=True, exist_ok=True)
        # The Pythons of conda and pyenv add their own folder as a search path for libraries. In a
        # wheel, that would name a folder of the build machine, and we only need the C library.
        linker = [word for word in self.compiler.linker_so if not word.startswith("-Wl,-rpath,")]
        self.compiler.set_executables(linker_so=linker)
        pool = ThreadPoolExecutor(self.parallel or _count_jobs())
        try:
            objects = [
                pool.submit(self._compile, source, library.extra_compile_args, library.include_dirs)
                for source in library.sources
            ]
            groups = [pool.submit(self._build_loaders, group) for group in _group(loaders)]
            self._link([each.result() for each in objects], library)
            for each in groups:
                each.result()
        finally:
            pool.shutdown(cancel_futures=True)

    def _build_loaders(self, group: list[Extension]) -> None:
        """Build one binary that has the entry points of all these loaders, and copy it for each."""
        first, *others = group
        source = Path("build", f"loaders-{first.name}.c")
        with source.open("w") as file:
            for number, loader in enumerate(group):
                # Every loader also defines this entry point, which only Windows needs.
                file.write(f"#undef PyInit___init__\n#define PyInit___init__ unused{number}\n")
                file.write(_include(loader.sources[0]))
        self._link([self._compile(str(source), _LOADER_FLAGS, [])], first)
        for loader in others:
            shutil.copy(self._prepare_path(first), self._prepare_path(loader))

    def _compile(self, source: str, flags: list[str], include_dirs: list[str]) -> str:
        return self.compiler.compile(
            [source], self.build_temp, include_dirs=include_dirs, extra_postargs=flags
        )[0]

    def _link(self, objects: list[str], extension: Extension) -> None:
        path = self._prepare_path(extension)
        self.compiler.link_shared_object(objects, path, libraries=self.get_libraries(extension))

    def _prepare_path(self, extension: Extension) -> str:
        path = self.get_ext_fullpath(extension.name)
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        return path


class _BuildWithManual(build_py):
    """Adds the manual, whose pages messages name (see `etcdpy/base/manual.py`)."""

    def run(self) -> None:
        """Copy the modules, and then the documents and scripts, arranged as in the source."""
        super().run()
        if self.editable_mode or not Path("docs").is_dir():
            return
        package = Path(self.build_lib, "etcdpy")
        ignored = shutil.ignore_patterns("*.py", "__pycache__", "internals")
        for folder in ("docs", "examples/curl"):
            shutil.rmtree(package / folder, ignore_errors=True)  # of an earlier build
            shutil.copytree(folder, package / folder, ignore=ignored)
        for name in ("CHANGELOG.md", "SECURITY.md"):
            shutil.copy(name, package)
        for page in [*package.glob("*.md"), *package.glob("docs/**/*.md")]:
            _replace_dead_links(page, package)


def _replace_dead_links(page: Path, package: Path) -> None:
    """Replace each link to a file that is not installed with the file's path in the source."""

    def replace(link: re.Match[str]) -> str:
        path = os.path.relpath(page.parent / link[2], package)
        if (package / path).exists():
            return link[0]
        return f"{link[1]} (`{path}` in the source)"

    pattern = r"\[([^][]+)\]\((?![a-z]+:)([^)#\s]+)[^)\s]*\)"
    page.write_text(re.sub(pattern, replace, page.read_text("utf-8")), "utf-8")


def _patch_throw(source: Path) -> None:
    """Make mypyc's runtime pass an exception to an awaited object with one argument.

    Python deprecates `throw(type, value, traceback)`. In a program that turns warnings into
    errors, the warning would replace the exception, even a cancellation.
    """
    old, new = b"(_m, type, value, traceback, NULL)", b"(_m, value, NULL)"
    code = source.read_bytes()
    if old not in code and new not in code:  # an earlier build may have patched it
        raise RuntimeError(f"cannot patch {source}: this mypyc calls `throw` differently")
    source.write_bytes(code.replace(old, new))


def _compile_options(paths: list[str]) -> dict[str, object]:
    """Translate these files to C, and return the arguments with which `setup()` compiles them."""
    from mypyc.build import mypycify

    gc.disable()  # mypyc's objects live until exit, so garbage collection only wastes seconds
    # Most run time is spent in CPython's object code. Level 1 takes a third longer to compile than
    # level g, and cuts our share of a request by a tenth. Level 2 gains nothing more.
    level = os.environ.get("ETCDPY_COMPILE_LEVEL", "1")
    modules = mypycify(
        paths, opt_level=level, debug_level="0", group_name="etcdpy", multi_file=True
    )
    _patch_throw(Path("build", "misc_ops.c"))
    library = modules[0]
    runtime = [one for one in library.sources if "___" not in Path(one).name]
    # The small files come last, to occupy a CPU that finishes its bundles early.
    library.sources = _bundle([one for one in library.sources if one not in runtime]) + runtime
    # Warnings about generated code are not useful, and checking for them takes time.
    library.extra_compile_args = [*library.extra_compile_args, "-Wno-all"]
    return {"ext_modules": modules}


def _options() -> dict[str, object]:
    """Return the extra arguments for `setup()`."""
    if os.environ.get("ETCDPY_COMPILE", "") in ("", "0"):
        return {}
    try:
        import mypyc.build  # noqa: F401
    except ImportError:  # pip queries the build requirements before installing them
        project = tomllib.loads(Path("pyproject.toml").read_text())["project"]
        # mypyc type-checks the code, so all imported packages must be installed.
        types = ["types-PyYAML>=6.0", "types-protobuf>=7.37"]
        return {"setup_requires": ["mypy>=2.5,<3", *types, *project["dependencies"]]}
    if "dist_info" in sys.argv:  # pip's separate metadata step needs no compilation
        return {}
    return _compile_options(_paths())


setup(cmdclass={"build_ext": _ParallelBuild, "build_py": _BuildWithManual}, **_options())

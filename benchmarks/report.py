"""Write benchmark results into the published pages.  `benchmarks.figures` is the command.

The text between the comments `figures: NAME` and `end` is generated, as are the charts. The runs
are stored beside them, and a test checks that the pages match the runs.
"""

import re
import shutil
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from statistics import median

from benchmarks import conclusions, headline_tables
from benchmarks.charts import Chart, draw
from benchmarks.conclusions import Topics
from benchmarks.contenders import COMPILED
from benchmarks.groups import GROUPS, read_topics
from benchmarks.kept import Run
from benchmarks.samples import Row, number
from benchmarks.summary import V2, V3, Selection, cpu_costs, summary
from tests.harness.process import ROOT

#: These paths are relative to the repository, or to the directory with a copy of the pages.
FOLDER = Path("docs/performance")
PAGES = ("docs/performance.md", "docs/performance/tables.md", "docs/sizing.md", "README.md")
STORED = FOLDER / "run"
#: The separate runs, by topic, that the pages show until `make figures` replaces them.
_SEPARATE_RUNS = {
    "headline": "headline.json",
    "v2": "run.json",
    "v3": "v3.json",
    "plain": "plain.json",
    "tls": "tls.json",
    "tls-plain": "tls-plain.json",
}
SERVERS = ("etcdpy", "etcd")
_BLOCK = re.compile(r"(<!-- figures: (\w+) -->\n).*?(<!-- end -->)", re.DOTALL)

#: Rows of each table by what their case begins with or contains; a row is in the first that fits.
TABLES = {
    "calls": re.compile(r"^v3 [A-Z]|^start "),
    "versions": re.compile(r" v3 keys: "),
    "listings": re.compile(r" keys: etcdctl "),
    "history": re.compile(r"^v[23], .* writes of "),
    "requests": re.compile(r"^(quorum )?(GET|PUT)( 1 key| 10k keys)?, \d+ conn$"),
    "values": re.compile(r"^(GET|PUT) \d+ B, "),
    "members": re.compile(r"^\d members, |^leader |caught up|catching up|follower|: normal"),
    "watchers": re.compile(r"watchers"),
    "auth": re.compile(r"auth o(n|ff)"),
    "large": re.compile(r"recursive|expire at once"),
    "million": re.compile(r"keys(:|, \d+ conn$)"),
}

#: Charts: file name, title, name of x, unit, cases with x as their only group.
CHARTS = (
    ("get-connections", "GET by connections", "connections", "req/s", r"GET, (\d+) conn"),
    ("put-connections", "PUT by connections", "connections", "req/s", r"PUT 10k keys, (\d+) conn"),
    ("get-values", "GET by size of the value", "bytes", "req/s", r"GET (\d+) B, 64 conn"),
    ("put-values", "PUT by size of the value", "bytes", "req/s", r"PUT (\d+) B, 64 conn"),
    ("get-keys", "GET by number of keys", "keys", "p50 ms", r"GET of ([\d,]+) keys, 64 conn"),
    ("put-keys", "PUT by number of keys", "keys", "p50 ms", r"PUT of ([\d,]+) keys, 64 conn"),
    (
        "put-members",
        "PUT by number of members, 64 connections to the leader",
        "members",
        "req/s",
        r"(?:(\d) members, )?PUT 10k keys, (?:leader, )?64 conn",
    ),
    (
        "get-watchers",
        "GET by idle watchers",
        "idle watchers",
        "p50 ms",
        r"GET beside ([\d,]+) idle watchers, 64 conn",
    ),
    (
        "put-watchers",
        "PUT by idle watchers",
        "idle watchers",
        "p50 ms",
        r"PUT beside ([\d,]+) idle watchers, 64 conn",
    ),
)


def charts(run: Run) -> dict[str, Chart]:
    """Return the charts for which the run has at least two points, by file name."""
    found = {}
    for name, title, x_name, unit, pattern in CHARTS:
        lines: dict[str, list[tuple[float, float]]] = {}
        for row in run.rows:
            match = re.fullmatch(pattern, row.case)
            if match is None or row.unit != unit:
                continue
            x = float((match[1] or "1").replace(",", ""))
            for server, values in row.values.items():
                lines.setdefault(server, []).append((x, median(values)))
        if lines and min(map(len, lines.values())) >= 2:
            ordered = {server: sorted(line) for server, line in lines.items()}
            found[f"{name}.svg"] = Chart(title, x_name, unit, ordered)
    return found


def table_of(rows: Sequence[Row]) -> str:
    """Return rows as a table of Markdown: medians, range, ratio."""
    if not rows:
        return "Not in this run.\n"
    lines = [
        "| case | unit | etcdpy | etcd | etcdpy/etcd |",
        "|---|---|---|---|---|",
    ]
    for row in rows:
        cells = [_cell(row.values.get(server, [])) for server in SERVERS]
        ours, theirs = (median(row.values.get(server, [0.0])) for server in SERVERS)
        ratio = f"{ours / theirs:.2f}" if ours and theirs else ""
        lines.append(f"| {row.case} | {row.unit} | {cells[0]} | {cells[1]} | {ratio} |")
    return "\n".join([*lines, ""])


def _cell(values: Sequence[float]) -> str:
    if not values:
        return "–"
    if len(values) == 1:
        return number(values[0])
    return f"{number(median(values))} ({number(min(values))}–{number(max(values))})"


def _rows(run: Run, name: str) -> list[Row]:
    def home(row: Row) -> str:
        return next((table for table, fits in TABLES.items() if fits.search(row.case)), "")

    return [row for row in run.rows if home(row) == name]


def _machine(run: Run) -> str:
    rounds = f"{run.plan['rounds']} alternating rounds of {run.plan['seconds']} s per workload."
    return f"{_machine_and_command(run)}\n{rounds}\n"


def _code(run: Run) -> str:
    version = run.machine.get("version")
    return f"version {version}" if version else f"commit {run.machine['commit']}"


def _machine_and_command(run: Run) -> str:
    machine = run.machine
    has_both = any(COMPILED in row.values for row in run.rows)
    build = machine["build"] + " and compiled" * has_both
    return (
        f"{machine['cpus']} CPUs ({machine['cpu']}), {machine['memory_gib']} GiB, "
        f"Linux {machine['kernel']}, Python {machine['python']}, {machine['etcd'] or 'no etcd'}, "
        f"etcdpy {build}; {_code(run)}, {run.started}, {run.took_s} s.\n\n"
        f"    {run.command}\n"
    )


def _build(run: Run) -> str:
    """Return the summary of the run in plain Python, for both APIs, and its machine."""
    return f"{summary(run.rows, {**V3, **V2})}\n{_machine(run)}"


def _charts(run: Run) -> str:
    names = [f"![{chart.title}](performance/{name})" for name, chart in charts(run).items()]
    return "\n".join([*names, ""]) if names else "Not in this run.\n"


def _compare(selection: Selection, run: Run) -> str:
    return headline_tables.compare(run.rows, selection, run.machine["build"])


#: The blocks of the run of the v3 API.
V3_BLOCKS: dict[str, Callable[[Run], str]] = {
    "v3_machine": _machine,
    "v3_summary": lambda run: summary(run.rows, V3),
    "v3_costs": lambda run: cpu_costs(run.rows),
    "v3": lambda run: table_of(_rows(run, "calls")),
    "v3_keys": lambda run: table_of(_rows(run, "versions") + _rows(run, "history")),
    "v3_listings": lambda run: table_of(_rows(run, "listings")),
}
#: The blocks of the run of the part `headline`.
HEADLINE_BLOCKS: dict[str, Callable[[Run], str]] = {
    "headline_machine": _machine_and_command,
    "kubernetes": partial(_compare, headline_tables.KUBERNETES),
    "small_requests": partial(_compare, headline_tables.SMALL_REQUESTS),
    "readme": partial(_compare, headline_tables.README),
}
NOT_MEASURED = "Not measured.\n"
BLOCKS: dict[str, Callable[[Run], str]] = {
    "machine": _machine,
    "summary": lambda run: summary(run.rows, V2),
    "charts": _charts,
}


def _tls(runs: Sequence[Run]) -> str:
    """Return the machine and the main rows of each build's run with mutual TLS."""
    texts = []
    for run in runs:
        rows = [row for row in run.rows if row.unit not in ("us each", "p50 ms", "p99 ms")]
        texts.append(f"{_machine(run)}\n{table_of(rows)}")
    return "\n".join(texts) or NOT_MEASURED


def _whole_run(topics: Topics) -> str:
    code = _code(next(iter(topics.values())))
    return f"The tables that name `make figures` as their command are from one run of {code}.\n"


def _topic_table(topic: str, topics: Topics) -> str:
    run = topics.get(topic)
    return f"{table_of(run.rows)}\n{_machine_and_command(run)}" if run else NOT_MEASURED


def _v2_costs(topics: Topics) -> str:
    run = topics.get("units")
    return f"{conclusions.v2_costs(topics)}\n{_machine_and_command(run)}" if run else NOT_MEASURED


#: The blocks that need a run of `make figures`.  With separate runs, they keep their text.
WHOLE_RUN_BLOCKS: dict[str, Callable[[Topics], str]] = {
    "whole_run": _whole_run,
    "etcd_ahead": conclusions.etcd_ahead,
    "readme_etcd_ahead": conclusions.etcd_ahead_in_readme,
    "v2_costs": _v2_costs,
    "storage": partial(_topic_table, "storage"),
    "pauses": partial(_topic_table, "pauses"),
    "cpu_summary": conclusions.cpu_summary,
    "v3_capacity": conclusions.v3_capacity,
    "v2_capacity": conclusions.v2_capacity,
    "lease_cores": conclusions.lease_cores,
}


def _render(name: str, topics: Topics) -> str:
    if name in WHOLE_RUN_BLOCKS:
        return WHOLE_RUN_BLOCKS[name](topics)
    if name == "tls":
        return _tls([topics[topic] for topic in ("tls", "tls-plain") if topic in topics])
    v2_tables = {table: partial(_table_named, table) for table in TABLES}
    for topic, blocks in (
        ("headline", HEADLINE_BLOCKS),
        ("plain", {"plain": _build}),
        ("v3", V3_BLOCKS),
        ("v2", {**BLOCKS, **v2_tables}),
    ):
        if name in blocks:
            return blocks[name](topics[topic]) if topic in topics else NOT_MEASURED
    raise KeyError(f"no figures are called {name}")


def _table_named(name: str, run: Run) -> str:
    return table_of(_rows(run, name))


def fill(page: str, topics: Topics, *, is_one_run: bool = True) -> str:
    """Return the page with the figures of the runs.  Raises: KeyError for an unknown block."""

    def block(match: re.Match[str]) -> str:
        if match[2] in WHOLE_RUN_BLOCKS and not is_one_run:
            return match[0]
        return f"{match[1]}\n{_render(match[2], topics)}\n{match[3]}"

    return _BLOCK.sub(block, page)


def stored(root: Path = ROOT) -> Topics:
    """Return the runs that are stored beside the pages."""
    if (root / STORED).exists():
        return read_topics(root / STORED)
    return {topic: Run.read(root / FOLDER / name) for topic, name in _SEPARATE_RUNS.items()}


def refill(page: str, root: Path = ROOT) -> str:
    """Return the page with the figures of the stored runs."""
    return fill(page, stored(root), is_one_run=(root / STORED).exists())


def publish(results: Path, root: Path) -> None:
    """Write the pages, the charts and the runs in `results` below `root`, and remove older ones."""
    topics = read_topics(results)
    # Everything is rendered first, so that an error leaves the old pages intact.
    texts = {root / name: fill((ROOT / name).read_text(), topics) for name in PAGES}
    runs = [results / f"{group.name}.json" for group in GROUPS]
    texts |= {root / STORED / path.name: path.read_text() for path in runs if path.exists()}
    if "v2" in topics:
        texts |= {root / FOLDER / name: draw(one) for name, one in charts(topics["v2"]).items()}
    shutil.rmtree(root / STORED, ignore_errors=True)
    (root / STORED).mkdir(parents=True)
    for old in [*(root / FOLDER).glob("*.svg"), *(root / FOLDER).glob("*.json")]:
        old.unlink()
    for path, text in texts.items():
        path.write_text(text)

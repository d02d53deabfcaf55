"""Metrics as rows: name, help, and how to read the value; and the text that Prometheus reads.

Whoever counts keeps plain integers, or a `Histogram`; they are read when somebody scrapes.

Why not prometheus_client: its writer gives every counter the suffix `_total`, and etcd has some
without it (`etcd_server_health_success`); one increment of its counters costs 20 times that of an
integer, and one observation of a histogram 10 times that of ours.  Its parser judges this writer in
the tests.
Source: spec/v2/observability.md section 4; the text format 0.0.4 of Prometheus.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Generic, NamedTuple, TypeVar

from etcdpy.base.durations import NS_PER_S
from etcdpy.base.histograms import Buckets, Histogram

CONTENT_TYPE = b"Content-Type: text/plain; version=0.0.4; charset=utf-8; escaping=underscores\r\n"

_HELP_ESCAPES = str.maketrans({"\\": r"\\", "\n": r"\n"})
_LABEL_ESCAPES = str.maketrans({"\\": r"\\", "\n": r"\n", '"': r"\""})

#: What the values are read of.
S_contra = TypeVar("S_contra", contravariant=True)


class Distribution(NamedTuple):
    """What fell into each bucket, and the sum, in the metric's unit."""

    counts: Sequence[int]
    total: float


Value = float | Histogram | Distribution
#: By the value of the label, or those of all labels.
Values = Mapping[str, Value] | Mapping[tuple[str, str], Value] | Mapping[tuple[str, ...], Value]
Read = Callable[[S_contra], Value | Values | None]


class Kind(StrEnum):
    """The type that the text names."""

    COUNTER = "counter"
    GAUGE = "gauge"
    HISTOGRAM = "histogram"


@dataclass(frozen=True, slots=True)
class Metric(Generic[S_contra]):
    """One metric; `read` gives None where there is no value, which is then not shown."""

    name: str
    kind: Kind
    help: str
    read: Read[S_contra]
    labels: tuple[str, ...] = ()  # in the order of the text
    buckets: Buckets | None = None  # of a histogram
    is_extensive: bool = False  # shown with `--metrics extensive` only
    unit: int = NS_PER_S  # what a `Histogram` has counted where 1 is shown


def counter(
    name: str, help: str, read: Read[S_contra], *labels: str, is_extensive: bool = False
) -> Metric[S_contra]:
    """Return the row of what only grows."""
    return Metric(name, Kind.COUNTER, help, read, labels, is_extensive=is_extensive)


def gauge(
    name: str, help: str, read: Read[S_contra], *labels: str, is_extensive: bool = False
) -> Metric[S_contra]:
    """Return the row of what is as it is now."""
    return Metric(name, Kind.GAUGE, help, read, labels, is_extensive=is_extensive)


def histogram(
    name: str,
    help: str,
    read: Read[S_contra],
    buckets: Buckets,
    *labels: str,
    unit: int = NS_PER_S,
) -> Metric[S_contra]:
    """Return the row of what falls into `buckets`; by default nanoseconds, shown in seconds."""
    return Metric(name, Kind.HISTOGRAM, help, read, labels, buckets, unit=unit)


def limit_reached(read: Callable[[S_contra], Values]) -> Metric[S_contra]:
    """Return the one row that members and proxies have alike, by `Limit`."""
    return counter(
        "etcdpy_limit_reached_total",
        "Times that somebody was refused, cut off or kept waiting because of it.",
        read,
        "flag",
    )


def render(
    metrics: Iterable[Metric[S_contra]], source: S_contra, *, is_extensive: bool = False
) -> bytes:
    """Return the text of one scrape, sorted by name; a metric without a value is not in it."""
    parts: list[str] = []
    for metric in sorted(metrics, key=lambda metric: metric.name):
        if metric.is_extensive and not is_extensive:
            continue
        lines = list(_lines_of(metric, metric.read(source)))
        if lines:
            parts.append(f"# HELP {metric.name} {metric.help.translate(_HELP_ESCAPES)}")
            parts.append(f"# TYPE {metric.name} {metric.kind}")
            parts += lines
    return "".join(f"{part}\n" for part in parts).encode()


def _lines_of(metric: Metric[S_contra], found: Value | Values | None) -> Iterator[str]:
    if found is None:
        return
    values = found if isinstance(found, Mapping) else {(): found}
    for key, value in values.items():
        texts = (key,) if isinstance(key, str) else key
        labels = list(zip(metric.labels, texts, strict=True))
        if isinstance(value, Histogram | Distribution):
            yield from _lines_of_buckets(metric, labels, value)
        else:
            yield f"{metric.name}{_render_labels(labels)} {render_number(value)}"


def _lines_of_buckets(
    metric: Metric[S_contra], labels: list[tuple[str, str]], found: Histogram | Distribution
) -> Iterator[str]:
    assert metric.buckets is not None
    bounds = [*map(_render_bound, metric.buckets.bounds()), "+Inf"]
    below = 0
    for bound, count in zip(bounds, found.counts, strict=True):
        below += count
        yield f"{metric.name}_bucket{_render_labels([*labels, ('le', bound)])} {below}"
    total = found.total / metric.unit if isinstance(found, Histogram) else found.total
    yield f"{metric.name}_sum{_render_labels(labels)} {render_number(total)}"
    yield f"{metric.name}_count{_render_labels(labels)} {below}"


def render_number(value: float) -> str:
    """Return a number as the text has it: whole ones without a point."""
    if isinstance(value, int):
        return str(value)
    if value.is_integer() and abs(value) < 2**53:
        return str(int(value))
    return repr(value)


def _render_bound(value: float) -> str:
    """Return a bound as Go writes it, which is a label and so a name: a million is `1e+06`."""
    text = render_number(value)
    if value < 1_000_000:
        return text
    digits = text.rstrip("0")
    point = "." if len(digits) > 1 else ""
    return f"{digits[0]}{point}{digits[1:]}e+{len(text) - 1:02}"


def _render_labels(labels: Iterable[tuple[str, str]]) -> str:
    shown = ",".join(f'{name}="{value.translate(_LABEL_ESCAPES)}"' for name, value in labels)
    return f"{{{shown}}}" if shown else ""

"""The request rates and latencies of one or more members, now and second by second."""

from collections.abc import Iterable, Sequence
from typing import Final

from etcdpy.http.usage import latencies
from etcdpy.http.usage.summary import Totals
from etcdpy.server.monitoring.report.load import Load

#: How many seconds a peer's history may trail ours, because its sample was cached or late.
TRAILING_COUNT: Final = 2


def describe_totals(parts: Iterable[tuple[float, Totals]]) -> dict[str, float]:
    """Return the summed rates and the latencies. Each part is a duration and its totals."""
    requests = writes = errors = limited = 0.0
    histogram: dict[int, int] = {}
    for duration_s, totals in parts:
        requests += totals.requests / duration_s
        writes += totals.writes / duration_s
        errors += totals.errors / duration_s
        limited += totals.limited / duration_s
        latencies.merge(histogram, totals.latencies)
    return {
        "requests_per_s": round(requests, 2),
        "reads_per_s": round(max(0.0, requests - writes), 2),
        "writes_per_s": round(writes, 2),
        "errors_per_s": round(errors, 2),
        "limited_per_s": round(limited, 2),
        "p50_ms": round(latencies.quantile_ms(histogram, 0.5), 3),
        "p99_ms": round(latencies.quantile_ms(histogram, 0.99), 3),
    }


def describe_history(loads: Sequence[Load], own: Load, count: int) -> list[dict[str, float]]:
    """Return the last `count` seconds of the cluster, oldest first.

    A second that a peer has not reported yet is left out, because it would show as a drop in
    traffic. A peer whose clock is far off cannot hold back or displace the history.
    """
    if not count or not own.history:
        return []
    own_end_ms = own.history[-1].time_ms
    ends_ms = [load.history[-1].time_ms for load in loads if load.history]
    end_ms = min(
        (time_ms for time_ms in ends_ms if own_end_ms - time_ms <= TRAILING_COUNT * 1000),
        default=own_end_ms,
    )
    seconds: dict[int, list[tuple[float, Totals]]] = {}
    for load in loads:
        for time_ms, duration_s, totals in load.history:
            if 0 <= end_ms - time_ms < count * 1000:
                seconds.setdefault(time_ms, []).append((duration_s, totals))
    return [
        {"time_ms": time_ms, **describe_totals(seconds[time_ms])}
        for time_ms in sorted(seconds)[-count:]
    ]

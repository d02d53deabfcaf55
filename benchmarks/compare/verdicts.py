"""Runs a case on all versions, repeats it while it is suspect, and judges the medians."""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from statistics import median, median_low

RATIO_MAX = 1.25
#: A smaller difference is within the noise of a busy machine, whatever the ratio.
DIFFERENCE_MIN_S = 0.15
#: A suspect case is reported after `ROUNDS_MIN` rounds if it is clear, else after `ROUNDS_MAX`.
ROUNDS_MIN = 3
ROUNDS_MAX = 7
CLEAR_RATIO = 2.0
#: A run is stopped after this time. The candidate's is stopped sooner once it is clearly slower.
RUN_MAX_S = 15.0


@dataclass(frozen=True, slots=True)
class Run:
    """The result of one case on one version."""

    seconds: float
    #: Of the member that the clients use, plus that of their proxy. 0 if the case could not run.
    peak_bytes: int
    errors: int = 0
    first_error: str = ""
    #: The run was stopped, so `seconds` is a lower limit.
    is_stopped: bool = False


#: Runs the case on one version, for at most the given seconds.
Runner = Callable[[float], Run]


@dataclass(frozen=True, slots=True)
class Comparison:
    """The runs of one case on the candidate and on one release."""

    candidate: Sequence[Run]
    release: Sequence[Run]

    @property
    def time_ratio(self) -> float:
        return _seconds(self.candidate) / _seconds(self.release)

    @property
    def memory_ratio(self) -> float:
        return _peak_bytes(self.candidate) / _peak_bytes(self.release)

    @property
    def has_run(self) -> bool:
        """Whether both versions ran the case, so that it was compared at all."""
        return all(any(run.peak_bytes for run in runs) for runs in (self.candidate, self.release))

    @property
    def has_new_error(self) -> bool:
        """Whether half of the candidate's runs have errors that the release has rarely or never."""
        own = [_kind_of_error(run) for run in self.candidate if run.errors]
        known = sum(_kind_of_error(run) in own for run in self.release if run.errors)
        return 2 * len(own) >= len(self.candidate) and 3 * known <= len(own)

    @property
    def takes_longer(self) -> bool:
        difference_s = _seconds(self.candidate) - _seconds(self.release)
        return self.time_ratio > RATIO_MAX and difference_s > DIFFERENCE_MIN_S

    @property
    def is_slower(self) -> bool:
        """Whether the candidate is too slow. A release with errors may have done less work."""
        return self.takes_longer and not median_low(run.errors for run in self.release)

    @property
    def verdict(self) -> str:
        """The regression, or an empty string if there is none."""
        if self.has_new_error:
            return "NEW ERROR"
        if not any(run.peak_bytes for run in self.candidate):
            return "DID NOT RUN"
        return "SLOWER" if self.is_slower else ""

    @property
    def is_clear(self) -> bool:
        """Whether every run of the candidate failed, or was far slower than all of the release."""
        if self.has_new_error or not self.has_run:
            return all(run.errors for run in self.candidate)
        slowest_s = max(run.seconds for run in self.release)
        return min(run.seconds for run in self.candidate) > CLEAR_RATIO * slowest_s

    def __str__(self) -> str:
        text = (
            f"time {self.time_ratio:.2f}x ({_time(self.candidate)} / {_time(self.release)}), "
            f"memory {self.memory_ratio:.2f}x ({_peak_bytes(self.candidate) / 1e6:.0f} MB / "
            f"{_peak_bytes(self.release) / 1e6:.0f} MB)"
        )
        if len(self.candidate) > 1:
            text += f", medians of {len(self.candidate)}"
        for name, runs in (("candidate", self.candidate), ("release", self.release)):
            if first := next((run.first_error for run in runs if run.errors), None):
                counts = ", ".join(str(run.errors) for run in runs)
                text += f"\n      errors of the {name}: {counts}; the first: {first}"
        return f"{self.verdict or 'ok'}, {text}"


def compare(
    candidate: Runner,
    releases: Sequence[Runner],
    restart: Callable[[], None],
    run_max_s: float = RUN_MAX_S,
) -> list[Comparison]:
    """Return a comparison for each release. `restart` replaces the servers of all versions."""
    own: list[Run] = []
    others: list[list[Run]] = [[] for _ in releases]
    comparisons = [Comparison(own, runs) for runs in others]
    suspects = list(range(len(releases)))
    while suspects and len(own) < ROUNDS_MAX:
        if len(own) == ROUNDS_MIN:
            restart()  # a small difference may be due to the cases that ran before
        for n in suspects:
            others[n].append(releases[n](run_max_s))
        slowest_s = max(run.seconds for n in suspects for run in others[n])
        own.append(candidate(min(run_max_s, (CLEAR_RATIO + 1) * slowest_s + 1)))
        for n in suspects:
            comparisons[n] = Comparison(tuple(own), tuple(others[n]))
        suspects = [n for n in suspects if _needs_another_round(comparisons[n])]
    return comparisons


def _needs_another_round(comparison: Comparison) -> bool:
    if len(comparison.candidate) < ROUNDS_MIN:
        # A chance error of the release must not excuse the candidate.
        return comparison.takes_longer or any(run.errors for run in comparison.candidate)
    return bool(comparison.verdict) and not comparison.is_clear


def _kind_of_error(run: Run) -> str:
    """Return the first error without its ports, indexes and log, which differ between runs."""
    return re.sub(r"\d+", "", run.first_error.partition("\n")[0])


def _seconds(runs: Sequence[Run]) -> float:
    return median(run.seconds for run in runs)


def _peak_bytes(runs: Sequence[Run]) -> float:
    return max(1, median(run.peak_bytes for run in runs))


def _time(runs: Sequence[Run]) -> str:
    stopped = "stopped at " * (2 * sum(run.is_stopped for run in runs) > len(runs))
    return f"{stopped}{_seconds(runs):.2f} s"

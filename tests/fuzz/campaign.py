"""Fuzzes one target after another, and keeps the shortest input of each kind of failure.

python -m tests.fuzz --seed 7                   all targets, for 20 minutes in total
python -m tests.fuzz http1 auth --time 60       two targets, for 30 seconds each
python -m tests.fuzz bolt --input FILE          one saved input
"""

import argparse
import gc
import logging
import os
import random
import re
import sys
import tempfile
import time
import traceback
from multiprocessing import get_context
from pathlib import Path
from types import FunctionType

import atheris

from tests.fuzz import SEPARATOR
from tests.fuzz.targets import TARGETS
from tests.http.mutations import PIECES

NUMBERS = [b"%d" % (n + d) for n in (0, 2**31, 2**63, -(2**63), 2**64) for d in (-1, 0, 1)]
#: Python refuses to convert more than 4,300 digits.
LONG_NUMBERS = [b"9" * 4400, b"0" * 4400 + b"1"]
VARINTS = [b"\xff" * 9 + b"\1", b"\xff" * 8 + b"\x7f", b"\x80" * 9 + b"\1"]
TEXTS = r'null true [] {} "" 1e999 1.5 NaN \ud800 \u0000 %ff ²'.encode().split()
WORDS = [*PIECES, *NUMBERS, *VARINTS, *TEXTS, SEPARATOR]


class Findings(logging.Handler):
    """Saves raised and logged exceptions. A timer's is saved with whichever input is running."""

    def __init__(self, prefix):
        super().__init__()
        self.prefix = prefix
        self.data = b""

    def emit(self, record):
        if record.exc_info and record.exc_info[1]:
            self.add(record.exc_info[1])

    def add(self, error):
        cause = error.__cause__ or error
        frames = traceback.extract_tb(cause.__traceback__)[-1:]
        place = "".join(f"-{Path(frame.filename).stem}-{frame.lineno}" for frame in frames)
        path = Path(f"{self.prefix}-{type(cause).__name__}{place}.input")
        if not path.exists() or len(self.data) < path.stat().st_size:
            path.write_bytes(self.data)
            text = "".join(traceback.format_exception(error, limit=-15))
            path.with_suffix(".txt").write_text(text, errors="replace")


def reject_dialing(event, arguments):
    """A network namespace does not isolate Unix sockets, including that of a resolver."""
    is_lookup = event == "socket.getaddrinfo" and arguments[0] not in ("127.0.0.1", "localhost")
    if is_lookup or event == "socket.connect":
        raise OSError("no outgoing connections while fuzzing")


def instrument(packages):
    """Instrumenting all of etcdpy would take much longer."""
    pattern = re.compile(rf"etcdpy\.({packages})")
    for function in [each for each in gc.get_objects() if type(each) is FunctionType]:
        if pattern.match(function.__module__ or "") and "<locals>" not in function.__qualname__:
            atheris.instrument_func(function)
    gc.freeze()


def mutate(data, size_max, seed):
    """Add extreme numbers, special words and long runs to the mutations of libFuzzer."""
    source = random.Random(seed)
    draw = source.random()
    start = source.randint(0, len(data))
    if draw < 0.05 and (numbers := list(re.finditer(rb"\d+", data))):
        (start, end), new = source.choice(numbers).span(), source.choice(NUMBERS + LONG_NUMBERS)
    elif draw < 0.15:
        end = start + source.randrange(2)
        new = source.choice(WORDS)
    elif draw < 0.153:
        end = start
        new = data[start : start + 1] * source.choice([130, 1100, 4400])
    else:
        return atheris.Mutate(data, min(size_max, len(data) + 64))
    return (data[:start] + new + data[end:])[:size_max]


def fuzz(name, scratch, results, seed, end_s):
    """Run one target. libFuzzer then exits the process."""
    os.dup2(os.open(results / f"{name}.log", os.O_WRONLY | os.O_CREAT), 2)
    findings = Findings(results / name)
    logging.getLogger().addHandler(findings)
    make, packages = TARGETS[name]
    target = make(scratch)

    def run(data):
        findings.data = data
        try:
            if data:
                target.check(data)
        except Exception as error:
            findings.add(error)

    corpus = scratch / "corpus"
    corpus.mkdir()
    for number, data in enumerate(target.seeds):
        (corpus / str(number)).write_bytes(data)
        run(data)  # loads the modules that are imported late, so that they are instrumented too
    instrument(packages)
    flags = [
        f"-seed={seed}",
        f"-max_total_time={max(1, round(end_s - time.monotonic()))}",
        "-max_len=16384",
        "-timeout=30",
        f"-exact_artifact_path={results}/{name}-crash.input",
    ]
    atheris.Setup([name, str(corpus), *flags], run, custom_mutator=mutate)
    atheris.Fuzz()


def run_all(options):
    """Return the number of findings and of targets that did not finish."""
    options.results.mkdir(parents=True, exist_ok=True)
    results = Path(tempfile.mkdtemp(prefix=f"seed-{options.seed}-", dir=options.results))
    began_s = time.monotonic()
    input_count = 0
    failure_count = 0
    for number, name in enumerate(options.names, 1):
        end_s = began_s + options.time * number / len(options.names)
        with tempfile.TemporaryDirectory() as scratch:
            arguments = (name, Path(scratch), results, options.seed, end_s)
            child = get_context("fork").Process(target=fuzz, args=arguments)
            child.start()
            child.join()
        log = results / f"{name}.log"
        done = re.search(r"^#(\d+)\s+DONE\s+cov: (\d+)", log.read_text(errors="replace"), re.M)
        failures = sorted(results.glob(f"{name}-*.input"))
        if done and child.exitcode == 0:
            input_count += int(done[1])
            print(f"{name}: {done[1]} inputs, {done[2]} edges", flush=True)
        else:
            failures.append(log)
        for path in failures:
            print(f"{name} FAILED: {path}", flush=True)
        failure_count += len(failures)
    print(f"{input_count} inputs, {failure_count} failures with seed {options.seed}")
    return failure_count


def main():
    parser = argparse.ArgumentParser("python -m tests.fuzz", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("names", nargs="*", default=list(TARGETS), help=", ".join(TARGETS))
    parser.add_argument("--seed", type=int, default=1, help="the seed of the mutations")
    parser.add_argument("--time", type=float, default=1200, help="seconds for all targets together")
    parser.add_argument("--results", type=Path, default="build/fuzz", help="for logs and findings")
    parser.add_argument("--input", type=Path, help="run only this input, on the first target")
    options = parser.parse_args()
    if unknown := set(options.names) - set(TARGETS):
        parser.error(f"unknown targets: {', '.join(unknown)}")
    sys.addaudithook(reject_dialing)
    if not options.input:
        sys.exit(bool(run_all(options)))
    with tempfile.TemporaryDirectory() as scratch:
        make, _ = TARGETS[options.names[0]]
        make(Path(scratch)).check(options.input.read_bytes())

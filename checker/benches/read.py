#!/usr/bin/env python3
"""Measures how fast `fencepost check` reads histories. Not in CI.

    checker/benches/read.py FENCEPOST [OLDER_FENCEPOST] [--events N] [--rows N] [--runs N]

It checks a JSON-lines history, and a log as CSV and as logfmt, with each binary in turn.
It prints the medians of the wall-clock time and of the peak memory.
"""

import argparse
import itertools
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

HOSTS = 8
LOCKS = 16


def json_lines(events: int) -> Iterator[str]:
    """A correct history in Fencepost's own format."""
    for index in range(events):
        cycle, step = divmod(index, 4)
        grant = f'"owner":"o{cycle}","fence":{cycle + 1}'
        kind, f, value = [
            ("invoke", "acquire", '"worker":0,"ttl_ms":1000'),
            ("ok", "acquire", f'{grant},"ttl_ms":1000'),
            ("invoke", "release", f'"worker":0,{grant}'),
            ("ok", "release", '"held":true'),
        ][step]
        yield (
            f'{{"index":{index},"time":{index * 10_000},"process":{cycle % HOSTS},"type":"{kind}",'
            f'"f":"{f}","key":"L{cycle % LOCKS}","value":{{{value}}}}}\n'
        )


def csv_lines(rows: int) -> Iterator[str]:
    """The correct logs of several hosts, one after another, so that they must be sorted."""
    yield "timestamp,host,event,lock,token\n"
    for host in range(HOSTS):
        for cycle in range(host, rows // 2, HOSTS):
            for step, event in enumerate(["acquired", "released"]):
                seconds, millis = divmod(2 * cycle + step, 1000)
                stamp = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(1_772_366_400 + seconds))
                yield f"{stamp}.{millis:03}Z,web-{host},{event},L{cycle % (LOCKS - 1)},{cycle + 1}\n"


def logfmt_lines(rows: int) -> Iterator[str]:
    """The same logs as `name=value` pairs."""
    for row in itertools.islice(csv_lines(rows), 1, None):
        yield 'ts={} level=info host={} msg="lock {}" lock={} token={}'.format(*row.split(","))


def check(binary: str, path: Path) -> tuple[float, float]:
    """The seconds and the peak megabytes of one check."""
    started = time.perf_counter()
    child = subprocess.Popen([binary, "check", path, "--model", "fenced-mutex"], stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(child.pid, 0)
    child.returncode = os.waitstatus_to_exitcode(status)
    if child.returncode != 0:
        sys.exit(f"{binary} exited with {child.returncode} on {path.name}")
    return time.perf_counter() - started, usage.ru_maxrss * 1024 / 1e6


def compare(title: str, cases: list[tuple[str, str, Path]], runs: int) -> None:
    """Runs the cases in turn, and prints their medians and the ratio of the first to the second."""
    rounds = [[check(binary, path) for _, binary, path in cases] for _ in range(runs)]
    print(title)
    medians = []
    for (label, _, _), results in zip(cases, zip(*rounds, strict=True), strict=True):
        seconds, megabytes = (statistics.median(values) for values in zip(*results, strict=True))
        medians.append((seconds, megabytes))
        print(f"  {label}: {seconds:.2f} s, {megabytes:.0f} MB")
    if len(medians) == 2:
        (seconds, megabytes), (base_seconds, base_megabytes) = medians
        print(f"  ratio: {seconds / base_seconds:.2f} in time, {megabytes / base_megabytes:.2f} in memory")


def write(path: Path, lines: Iterator[str]) -> Path:
    with path.open("w") as file:
        file.writelines(lines)
    return path


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("older", nargs="?")
    parser.add_argument("--events", type=int, default=2_000_000)
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--runs", type=int, default=7)
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        for title, lines in [
            (f"JSON lines, {args.events} events", json_lines(args.events)),
            (f"CSV, {args.rows} rows", csv_lines(args.rows)),
            (f"logfmt, {args.rows} lines", logfmt_lines(args.rows)),
        ]:
            path = write(Path(scratch, "history"), lines)
            compare(title, [(binary, binary, path) for binary in (args.binary, args.older) if binary], args.runs)


if __name__ == "__main__":
    main()

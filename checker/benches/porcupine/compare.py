#!/usr/bin/env python3
"""Compares Fencepost's linearizability checker with Porcupine. Not in CI. It needs Go and GNU time.

    cargo build --release -p fencepost-checker --example measure
    checker/benches/porcupine/compare.py target/release/examples/measure

Both check the same files in turns: for each shape, one history of a correct service and one of a
service that loses updates. A ratio is Porcupine's median divided by Fencepost's, so Fencepost is
better if it is above 1. Porcupine has no file reader, so a second ratio of CPU time leaves out the
reading of both. Reading includes decoding the events and pairing them into operations.

The exit code is 1 if the verdicts differ, or if a correct service's history is called illegal.
"""

import argparse
import os
import resource
import signal
import statistics
import subprocess
import sys
import tempfile
from dataclasses import dataclass, replace
from pathlib import Path

from histories import Shape, lines

SHAPES = [
    Shape("fenced-mutex", 200, clients=5, unknown_percent=5),
    Shape("fenced-mutex", 20_000, clients=5),
    Shape("fenced-mutex", 20_000, clients=10, keys=16, unknown_percent=1),
    Shape("register", 20_000, clients=5),
    Shape("register", 2_000, clients=20),
    Shape("cas-register", 200, clients=5, unknown_percent=5),
    Shape("cas-register", 20_000, clients=5),
    Shape("cas-register", 2_000, clients=10, unknown_percent=2),
    Shape("kv", 5_000, clients=5),
    Shape("kv", 50_000, clients=10, keys=100),
    Shape("queue", 5_000, clients=3),
    Shape("queue", 1_000, clients=6),
]
UNDECIDED = "undecided"
RATIOS = ["CPU time", "CPU time of the search", "peak memory"]


@dataclass(frozen=True)
class Run:
    verdict: str
    seconds: float
    search_seconds: float
    megabytes: float


def run(command: list[str], limit: int) -> Run:
    """Runs a checker for at most `limit` CPU-seconds.

    It is started directly. A wrapper or a fork of this interpreter would take longer than a short history.
    """
    with tempfile.TemporaryFile("w+") as output:
        pid = os.posix_spawn(command[0], command, os.environ, file_actions=[(os.POSIX_SPAWN_DUP2, output.fileno(), 1)])
        resource.prlimit(pid, resource.RLIMIT_CPU, (limit, limit))
        _, status, usage = os.wait4(pid, 0)
        output.seek(0)
        printed = output.read().strip()

    seconds, exit_code = usage.ru_utime + usage.ru_stime, os.waitstatus_to_exitcode(status)
    if exit_code == -signal.SIGKILL and seconds > 0.9 * limit:
        return Run(UNDECIDED, seconds, 0, usage.ru_maxrss * 1024 / 1e6)
    if exit_code != 0:
        sys.exit(f"{' '.join(command)} failed with the exit code {exit_code}")

    verdict, _, search = printed.partition(" ")
    return Run(verdict, seconds, float(search or 0), peak_megabytes(command))


def peak_megabytes(command: list[str]) -> float:
    """Runs a checker again under GNU time, because the peak of a direct child includes this interpreter's."""
    child = subprocess.run(["time", "--format=%M", *command], capture_output=True, text=True, check=True)
    return int(child.stderr.split()[-1]) * 1024 / 1e6


def median(runs: list[Run]) -> Run:
    verdicts = {run.verdict for run in runs}
    if verdicts >= {"legal", "illegal"}:
        sys.exit("one checker gave both verdicts on the same history")
    return Run(
        UNDECIDED if UNDECIDED in verdicts else verdicts.pop(),
        statistics.median(run.seconds for run in runs),
        statistics.median(run.search_seconds for run in runs),
        statistics.median(run.megabytes for run in runs),
    )


def in_turns(commands: list[list[str]], rounds: int, limit: int) -> list[Run]:
    """Returns the medians of each command. A command that was undecided is not repeated."""
    results: list[list[Run]] = [[] for _ in commands]
    for _ in range(rounds):
        for command, runs in zip(commands, results, strict=True):
            if not runs or runs[-1].verdict != UNDECIDED:
                runs.append(run(command, limit))
    return [median(runs) for runs in results]


def ratios(ours: Run, theirs: Run) -> list[float]:
    return [theirs.seconds / ours.seconds, theirs.search_seconds / ours.search_seconds, theirs.megabytes / ours.megabytes]


def summarize(results: dict[str, tuple[Run, Run]]) -> None:
    decided = {name: pair for name, pair in results.items() if UNDECIDED not in (pair[0].verdict, pair[1].verdict)}
    illegal = sum(ours.verdict == "illegal" for ours, _ in decided.values())
    print(f"\nBoth decided {len(decided)} of {len(results)} histories, of which {illegal} are illegal.")
    for side, checker in enumerate(["Fencepost", "Porcupine"]):
        print(f"{checker} left {sum(pair[side].verdict == UNDECIDED for pair in results.values())} undecided.")
    for column, title in enumerate(RATIOS if decided else []):
        ranked = sorted((ratios(*pair)[column], name) for name, pair in decided.items())
        middle = statistics.median(ratio for ratio, _ in ranked)
        print(f"{title}: median {middle:.2f}, best {ranked[-1][0]:.2f}, worst {ranked[0][0]:.2f} ({ranked[0][1]})")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("measure", type=Path, help="the release build of the checker's example")
    parser.add_argument("--runs", type=int, default=5, help="runs of each checker on each history")
    parser.add_argument("--limit", type=int, default=5, help="CPU-seconds for one run")
    parser.add_argument("--seed", type=int, default=1)
    args = parser.parse_args()
    if args.runs < 1 or args.limit < 1:
        parser.error("--runs and --limit must be at least 1")
    results = {}
    wrong = []
    with tempfile.TemporaryDirectory() as scratch:
        porcupine, history = Path(scratch, "porcupine-check"), Path(scratch, "history.jsonl")
        subprocess.run(["go", "build", "-o", porcupine, "."], cwd=Path(__file__).parent, check=True)
        checkers = [[str(args.measure.resolve()), verb] for verb in ("check", "search")] + [[str(porcupine)]]
        for shape in SHAPES:
            for buggy in (False, True):
                name = f"{shape}, {'buggy' if buggy else 'correct'}"
                history.write_text("".join(lines(shape, buggy, args.seed)))
                commands = [[*checker, shape.model, str(history)] for checker in checkers]
                streamed, searched, theirs = in_turns(commands, args.runs, args.limit)
                ours = replace(streamed, search_seconds=searched.search_seconds)
                results[name] = (ours, theirs)
                print(name)
                for checker, result in [("Fencepost", ours), ("Porcupine", theirs)]:
                    print(f"  {checker}: {result.verdict}, {result.seconds:.3f} s, {result.megabytes:.1f} MB, search {result.search_seconds:.4f} s")
                verdicts = {ours.verdict, theirs.verdict}
                if UNDECIDED not in verdicts:
                    time, search, memory = ratios(ours, theirs)
                    print(f"  ratios: {time:.2f} in time, {search:.2f} in the search, {memory:.2f} in memory")
                if "illegal" in verdicts and ("legal" in verdicts or not buggy):
                    wrong.append(name)
    summarize(results)
    if wrong:
        sys.exit("Wrong verdicts:\n" + "\n".join(wrong))
    print("No verdicts differ.")


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Compares the speed of two builds of Fencepost, and prints the ratios as Markdown.

The builds take turns on each workload, so that a change in the machine's speed affects both.
It needs the servers, and the packages of ../track_record/requirements.txt. The exit code is 1 if a workload
does not end with its expected verdict, because its time then means nothing.
"""

import argparse
import json
import shlex
import statistics
import sys
import tempfile
import tomllib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from runner import GALLERY, REPOSITORY
from runner.builds import Build, build
from runner.catalog import read_libraries
from runner.environments import InstallError, call, prepare_worker
from runner.generated_run import Size, write_run
from runner.markdown_text import table
from runner.memory import with_peak_memory
from runner.processor import with_own_share
from runner.timed_run import FINDING, PASSED, TimedRun, timed_run

TRACK_RECORD = REPOSITORY / "workloads/track_record"
PAYOUTS = REPOSITORY / "examples/payouts"
EVENTS = 10_000_000
FAULTS = ["--faults", "partition,pause,clock,failover", "--seed", "1"]
# A single Redis server has no failover.
REDIS_FAULTS = ["--faults", "partition,pause,clock", "--seed", "1"]
PYTHON_WORKER = shlex.join([sys.executable, f"{TRACK_RECORD}/redis_clients.py", "correct"])
REDIS_STORES = [sys.executable, f"{REPOSITORY}/harness/tests/stores/python/redis_stores.py"]
BUGGY_STORES = ["UnfencedRead", "CheckThenWrite", "WriteThenCheck", "FloatToken", "FenceLastsADay", "FailsOpen"]
# A run that does not reach its rate has a gap.
GAP = 5

Figures = dict[str, float]
"""The figures of one workload, by their units."""


def cost(timed: TimedRun) -> Figures:
    return {"s": timed.seconds, "CPU seconds": timed.cpu_seconds, "MB": timed.peak_bytes / 1e6}


class WrongVerdict(Exception):
    """A run did not do the work that was to be timed."""


@dataclass
class Bench:
    """Runs the workloads on one build."""

    build: Build
    work: Path
    out: Path
    peak_bytes: int = 0
    """The most memory that the controller of a test has used."""
    peak_total_bytes: int = 0
    """The most memory that all processes of a test have used together."""

    def run(self, arguments: Sequence[str], folder: Path, expected: Sequence[int]) -> TimedRun:
        timed = timed_run([str(self.build.program), *arguments], folder / "output")
        if timed.exit_code not in expected:
            raise WrongVerdict(f"{self.build.name} exited with {timed.exit_code}, see {folder / 'output'}")
        return timed

    def new_folder(self, name: str) -> Path:
        return Path(tempfile.mkdtemp(prefix=f"{name}-", dir=self.out))

    def test(self, system: str, arguments: Sequence[str], expected: Sequence[int] = (PASSED,)) -> float:
        folder = self.new_folder(system)
        command = ["test", "--system", system, "--out", str(folder / "test"), *arguments]
        timed, total_bytes = with_peak_memory(lambda: self.run(command, folder, expected))
        self.peak_total_bytes = max(self.peak_total_bytes, total_bytes)
        self.peak_bytes = max(self.peak_bytes, timed.peak_bytes)
        return timed.seconds

    def correct_client(self, system: str, *wrapper: str) -> float:
        return self.test(system, ["--", sys.executable, *wrapper, f"{TRACK_RECORD}/{system}_clients.py", "correct"])

    def library(self, name: str) -> float:
        release = next(entry.release for entry in read_libraries(GALLERY / "libraries.toml") if entry.name == name)
        worker = prepare_worker(release, REPOSITORY / "target/gallery/environments")
        return self.test(release.system, ["--", *worker], (PASSED, FINDING))

    def servers(self, system: str) -> float:
        """A finding counts as a whole run, because some releases of etcd have a real bug."""
        return self.test(system, ["--servers"], (PASSED, FINDING))

    def search(self) -> float:
        """Seconds per 100 crash points, in a search on etcd that is long enough to outweigh the fixed cases."""
        folder = self.new_folder("search")
        command = ["test", "--servers", "--system", "etcd", "--budget", "20m", "--out", str(folder / "test")]
        timed = self.run(command, folder, (PASSED, FINDING))
        self.peak_bytes = max(self.peak_bytes, timed.peak_bytes)
        reached = json.loads((folder / "test/test.json").read_text())["reached"]
        if not reached["crash_points"]:
            raise WrongVerdict(f"{self.build.name} reached no crash point, see {folder / 'output'}")
        return 100 * timed.seconds / int(reached["crash_points"])

    def time_to_finding(self) -> float:
        """The median over the buggy clients of redis_clients.py."""
        entries = tomllib.loads((TRACK_RECORD / "bugs.toml").read_text())["entry"]
        arguments = [case.get("buggy", "") for entry in entries for case in entry["case"]]
        names = [line.split()[-1] for line in arguments if "/redis_clients.py " in line]
        commands = [["--fail-fast", "--", sys.executable, f"{TRACK_RECORD}/redis_clients.py", name] for name in names]
        return statistics.median(self.test("redis", command, (FINDING,)) for command in commands)

    def store(self) -> Figures:
        """A correct store alone, its share of a test with a lock, and the slowest of several bugs to find."""
        bugs = [self.test("redis", ["--fail-fast", "--", *REDIS_STORES, name], (FINDING,)) for name in BUGGY_STORES]
        return {
            "s alone": self.test("redis", ["--", *REDIS_STORES, "Ok"]),
            "s with a lock": self.test("redis", ["--case", "store*", "--", *REDIS_STORES, "Ok", "--with-lock"]),
            "s to a finding": max(bugs),
        }

    def payouts(self, *, is_fixed: bool = True, lease: int = 30, due: int = 2, paid: int = 0) -> float:
        """The example's job, with this many payouts that are due and that were paid earlier."""
        folder = self.new_folder("payouts")
        job = (PAYOUTS / "job.py").read_text().replace("LEASE_SECONDS = 30", f"LEASE_SECONDS = {lease}")
        if is_fixed:
            job = job.replace("for payout in due:", "for payout in due_payouts(db):")
        (folder / "job.py").write_text(job)

        # The schema has the first two payouts.
        rows = f"INSERT INTO payouts SELECT n, 100, n > {due} FROM generate_series(3, {due + paid}) AS n"
        setup = shlex.join(["psql", "-qf", str(PAYOUTS / "schema.sql"), "-c", rows])
        options = ["--app", "--store", "postgres", "--setup", setup, "--env", "BANK_URL=http://{calls_addr}"]
        command = [*options, "--fail-fast", "--", sys.executable, str(folder / "job.py")]
        return self.test("redis", command, (PASSED if is_fixed else FINDING,))

    def application(self, name: str) -> float:
        """A published program with a bug. Printing its plan installs it."""
        script, folder = str(GALLERY / "upstream/applications/run.sh"), self.new_folder(name)
        call(script, name, "--plan", FENCEPOST=str(self.build.program))

        command = ["env", f"FENCEPOST={self.build.program}", script, name, "--out", str(folder / "test")]
        timed = timed_run(command, folder / "output")
        if timed.exit_code != FINDING:
            raise WrongVerdict(f"{self.build.name} exited with {timed.exit_code}, see {folder / 'output'}")
        return timed.seconds

    def overhead(self) -> Figures:
        folder = self.new_folder("overhead")
        command = ["run", "overhead", "--rate", "100000", "--json", "--out", str(folder / "run")]
        timed = self.run(command, folder, (PASSED, GAP))

        output = (folder / "output").read_text()
        report, _ = json.JSONDecoder().raw_decode(output, output.index("{"))
        return {"requests per second": float(report["figures"]["requests_per_second"])} | cost(timed)

    def full_load(self, system: str, *worker: str) -> Figures:
        """A run under faults at a rate that two cores can hardly reach. Its folder is kept for `saved_run`."""
        folder = self.new_folder(f"load-{system}")
        faults = REDIS_FAULTS if system == "redis" else FAULTS
        load = [*faults, "--rate", "10000", "--duration", "30s", "--out", str(folder / "run"), *worker]
        # Some of the services have real bugs under these faults.
        expected = (PASSED, GAP) if system == "raftlock" else (PASSED, GAP, FINDING)
        _, share = with_own_share(lambda: self.run(["run", "--system", system, *load], folder, expected))

        between = json.loads((folder / "run/latency.json").read_text())["between_faults"]
        if not between["seconds"]:
            raise WrongVerdict(f"{self.build.name} had no period without faults, see {folder / 'output'}")
        if system == "raftlock" and not (self.out / "saved").exists():
            (self.out / "saved").symlink_to(folder / "run")
        return {"cycles per second": between["served"] / between["seconds"], "% of the CPU": 100 * share}

    def saved_run(self) -> Figures:
        """Both builds check the first run of `load-raftlock`, and write its report."""
        run = self.out / "saved"
        if not run.exists():
            self.full_load("raftlock")

        checked = self.run(["check", str(run)], self.new_folder("check"), (PASSED, GAP))
        self.run(["report", str(run)], self.new_folder("page"), (PASSED,))
        return cost(checked) | {"MB of report.html": (run / "report.html").stat().st_size / 1e6}

    def generated_run(self, size: Size) -> Figures:
        run = self.work / f"run-{size.events}-{size.locks}"
        if not (run / "run.json").exists():
            write_run(size, run)
        return cost(self.run(["check", str(run)], self.new_folder("check"), (PASSED,)))

    def run_under_faults(self, duration: str) -> float:
        folder = self.new_folder("run")
        load = [*FAULTS, "--duration", duration]
        return self.run(["run", "--system", "raftlock", *load, "--out", str(folder / "run")], folder, (PASSED,)).seconds

    def check(self) -> Figures:
        history = self.work / "history.jsonl.gz"
        if not history.exists():
            partial = self.work / "partial.jsonl.gz"
            example = ["--release", "--package", "fencepost-checker", "--example", "measure"]
            call("cargo", "run", *example, "--", "write", str(EVENTS), partial, cwd=REPOSITORY)
            partial.rename(history)
        arguments = ["check", str(history), "--model", "fenced-mutex"]
        return cost(self.run(arguments, self.new_folder("check"), (PASSED,)))


WORKLOADS: dict[str, Callable[[Bench], float | Figures]] = {
    "redis": lambda bench: bench.correct_client("redis"),
    "postgres": lambda bench: bench.correct_client("postgres"),
    "etcd": lambda bench: bench.correct_client("etcd"),
    "consul": lambda bench: bench.test("consul", []),
    "slow-import": lambda bench: bench.correct_client("redis", str(GALLERY / "slow_import.py")),
    "kazoo": lambda bench: bench.library("kazoo"),
    "curator": lambda bench: bench.library("curator"),
    "redisson": lambda bench: bench.library("redisson"),
    "consul-lock": lambda bench: bench.library("consul"),
    "fail-fast": Bench.time_to_finding,
    "store": Bench.store,
    "app": Bench.payouts,
    "app-long-lease": lambda bench: bench.payouts(lease=600),
    "app-race": lambda bench: bench.payouts(is_fixed=False),
    "app-many-rows": lambda bench: bench.payouts(paid=100_000),
    "app-many-requests": lambda bench: bench.payouts(due=35),
    "app-knex": lambda bench: bench.application("knex"),
    "raftlock-servers": lambda bench: bench.servers("raftlock"),
    "etcd-servers": lambda bench: bench.servers("etcd"),
    "crash-points": Bench.search,
    "overhead": Bench.overhead,
    "load-raftlock": lambda bench: bench.full_load("raftlock"),
    "load-etcd": lambda bench: bench.full_load("etcd"),
    "load-redis": lambda bench: bench.full_load("redis"),
    "load-python": lambda bench: bench.full_load("redis", "--worker", PYTHON_WORKER),
    "saved-run": Bench.saved_run,
    "1000-events": lambda bench: bench.generated_run(Size(1000, locks=10)),
    "1m-events": lambda bench: bench.generated_run(Size(EVENTS // 10, locks=1000)),
    "10m-events": lambda bench: bench.generated_run(Size(EVENTS, locks=1000)),
    "100000-locks": lambda bench: bench.generated_run(Size(EVENTS // 10, locks=100_000)),
    "run-60s": lambda bench: bench.run_under_faults("60s"),
    "run-20s": lambda bench: bench.run_under_faults("20s"),
    "check": Bench.check,
}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("old", help="a commit to install, or the path of a program")
    add("new", nargs="?", default="HEAD", help="the same (default: HEAD)")
    add("--only", nargs="*", default=list(WORKLOADS), choices=WORKLOADS, metavar="NAME", help=", ".join(WORKLOADS))
    add("--rounds", type=int, default=1, help="how often each workload runs; the median counts (default: 1)")
    add("--work", type=Path, default=REPOSITORY / "target/benchmark", help="where builds and results are kept")
    args = parser.parse_args()
    if args.rounds < 1:
        parser.error("--rounds must be at least 1")
    return args


def row(name: str, old: float | None, new: float | None) -> list[str]:
    figures = ["none" if figure is None else f"{figure:,.{0 if figure >= 100 else 2}f}" for figure in (old, new)]
    return [name, *figures, f"{new / old:.2f}" if old and new else "none"]


def take_turns(name: str, benches: Sequence[Bench], rounds: int) -> list[list[str]]:
    """The rows of one workload. A build with a wrong verdict has no figure."""
    results: list[list[Figures]] = [[] for _ in benches]
    for _ in range(rounds):
        for bench, own in zip(benches, results, strict=True):
            try:
                result = WORKLOADS[name](bench)
            except (WrongVerdict, InstallError) as error:
                print(f"error: {name}: {error}", file=sys.stderr, flush=True)
                continue
            own.append(result if isinstance(result, dict) else {"s": result})
            print(f"{name}: {bench.build.name}: {own[-1]}", file=sys.stderr, flush=True)

    def median(own: list[Figures], unit: str) -> float | None:
        return statistics.median(figures[unit] for figures in own) if len(own) == rounds else None

    units = next((list(own[0]) for own in results if own), ["s"])
    return [row(f"`{name}`, in {unit}", *(median(own, unit) for own in results)) for unit in units]


def main() -> int:
    args = parse_arguments()
    work = args.work.resolve()
    work.mkdir(parents=True, exist_ok=True)
    builds = [build(name, work / "builds") for name in (args.old, args.new)]
    out = Path(tempfile.mkdtemp(prefix="results-", dir=work))
    old, new = benches = [Bench(each, work, out) for each in builds]
    rows = [each for name in args.only for each in take_turns(name, benches, args.rounds)]
    has_failed = any("none" in each for each in rows)
    rows.append(row("`cargo install`, in CPU seconds", old.build.cpu_seconds, new.build.cpu_seconds))
    rows.append(row("the controller's peak memory, in MB", *(bench.peak_bytes / 1e6 or None for bench in benches)))
    rows.append(row("the same for all processes, in MB", *(bench.peak_total_bytes / 1e6 or None for bench in benches)))
    print(table(["Workload", old.build.name, new.build.name, "Ratio"], rows))
    return int(has_failed)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except InstallError as error:
        print(f"error: {error}", file=sys.stderr)
        sys.exit(2)
    except KeyboardInterrupt:
        sys.exit(130)

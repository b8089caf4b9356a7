#!/usr/bin/env python3
"""Runs `fencepost test` on each client of clients.toml, and prints the results as Markdown.

Run it with Python 3.15 or later, after installing requirements.txt. The exit code is 1 if a correct client
does not pass, a test ends without a verdict, or a finding has a wrong fix.
A missed bug is reported in the table only.
"""

import argparse
import shlex
import shutil
import statistics
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from markdown_text import report_link, table
from timed_run import FINDING, KITS, PASSED, failed_cases, printed_fixes, timed_run

HERE = Path(__file__).resolve().parent


@dataclass(frozen=True)
class Client:
    system: str
    name: str
    bug: str = ""
    fix: str = ""
    other_fix: str = ""
    report: str = ""
    file: str = ""
    argument: str = ""
    packages: Sequence[str] = ()
    latency: float = 0.0
    other_flaws: str = ""

    @property
    def id(self) -> str:
        return f"{self.system}/{self.name}"

    def command(self, cache: Path) -> list[str]:
        """The worker's command line. The client's own packages are installed into `cache`, unless they are there."""
        script = [str(HERE / (self.file or f"{self.system}_clients.py")), self.argument or self.name]
        link = [str(HERE / "latency.py"), str(self.latency)] if self.latency else []
        if not self.packages:
            return [sys.executable, *link, *script]
        folder = cache.resolve() / "+".join(self.packages).replace("==", "-")
        if not folder.exists():
            pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--target", str(folder)]
            subprocess.run([*pip, *self.packages], check=True)
        return [f"PYTHONPATH={folder}:{KITS / 'python'}", sys.executable, *link, *script]

    @property
    def link(self) -> str:
        return report_link(self.report) if self.report else "none"


def read_clients() -> list[Client]:
    """Each client of reported/ is followed by its corrected version."""
    tables = tomllib.loads((HERE / "clients.toml").read_text())
    clients = [Client(**entry) for entry in tables["client"]]
    for entry in tables.get("trial", []):
        fixed_packages = entry.pop("fixed_packages", ())
        buggy = Client(**entry, argument="buggy")
        fixed = Client(buggy.system, f"{buggy.name}-fixed", file=buggy.file, argument="fixed", packages=fixed_packages)
        clients += [buggy, replace(fixed, other_flaws=buggy.other_flaws)]
    return clients


def select(clients: Sequence[Client], names: Sequence[str]) -> list[Client]:
    """The clients with one of these systems, names or ids. Without names, it returns all."""
    for name in names:
        if not any(name in (client.system, client.name, client.id) for client in clients):
            raise LookupError(f"{name!r} is not a system or a client in {HERE / 'clients.toml'}")
    return [client for client in clients if not names or {client.system, client.name, client.id} & {*names}]


@dataclass(frozen=True)
class Run:
    client: Client
    folder: Path
    exit_code: int
    seconds: float
    peak_bytes: int

    @property
    def result(self) -> str:
        words = {PASSED: "missed", FINDING: "found"} if self.client.bug else {PASSED: "passed", FINDING: "false alarm"}
        return words.get(self.exit_code, f"no verdict (exit code {self.exit_code})")

    def findings(self) -> list[str]:
        """The name of the fix that each finding prints, or an empty string."""
        return printed_fixes(self.folder) if self.exit_code == FINDING else []

    def wrong_fixes(self) -> list[str]:
        return [fix for fix in self.findings() if fix and fix not in (self.client.fix, self.client.other_fix)]

    def first_failure(self) -> str:
        return f"`{next(iter(failed_cases(self.folder)))}`" if self.exit_code == FINDING else ""


@dataclass(frozen=True)
class Fencepost:
    program: str
    out: Path
    packages: Path
    jobs: int | None = None

    def test(self, client: Client, *flags: str) -> Run:
        jobs = [] if self.jobs is None else ["--jobs", str(self.jobs)]
        return self.run("test", client, [*flags, *jobs, "--", *client.command(self.packages)])

    def hunt(self, client: Client, seconds: float) -> Run:
        budget = ["--budget", f"{round(seconds)}s"]
        worker = shlex.join(client.command(self.packages))
        return self.run("hunt", client, [str(HERE / "hunt.toml"), *budget, "--worker", worker])

    def run(self, subcommand: str, client: Client, arguments: list[str]) -> Run:
        folder = self.out / f"{subcommand}-{client.system}-{client.name}"
        command = [self.program, subcommand, "--system", client.system, "--out", str(folder), *arguments]
        timed = timed_run(command, Path(f"{folder}.log"))
        run = Run(client, folder, timed.exit_code, timed.seconds, timed.peak_bytes)
        print(f"{subcommand} {client.id}: {run.result} in {run.seconds:.0f} s, see {folder}.log", file=sys.stderr)
        return run


def print_table(header: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
    print(table(header, rows), end="\n\n", flush=True)


def print_track_record(runs: list[Run]) -> None:
    def row(run: Run) -> list[str]:
        client = run.client
        bug = [client.bug, client.link] if client.bug else ["None.", ""]
        fixes = ", ".join(f"{fix} (wrong)" if fix in run.wrong_fixes() else fix or "none" for fix in run.findings())
        return [f"`{client.id}`", *bug, run.result, run.first_failure(), fixes, f"{run.seconds:.0f}"]

    header = ["Client", "Bug", "Report", "Result", "First failing case", "Fix of each finding", "Seconds"]
    print_table(header, map(row, runs))


def print_time_to_finding(runs: list[Run]) -> None:
    def row(system: str) -> list[object]:
        seconds = [run.seconds for run in found if run.client.system == system]
        return [system, len(seconds), f"{statistics.median(seconds):.1f}", f"{max(seconds):.1f}"]

    found = [run for run in runs if run.result == "found"]
    systems = dict.fromkeys(run.client.system for run in found)
    print_table(["System", "Bugs found with `--fail-fast`", "Median seconds", "Longest"], map(row, systems))


def print_cost_of_pass(runs: list[Run]) -> None:
    correct = [run for run in runs if not run.client.bug]
    print_table(
        ["Correct client", "Seconds", "Controller's peak memory (MB)"],
        ([f"`{run.client.id}`", f"{run.seconds:.1f}", f"{run.peak_bytes / 1e6:.0f}"] for run in correct),
    )


def print_benchmark(fencepost: Fencepost, tests: list[Run]) -> None:
    quick = replace(fencepost, out=fencepost.out / "fail-fast")
    quick.out.mkdir()
    print_time_to_finding([quick.test(run.client, "--fail-fast") for run in tests if run.client.bug])
    print_cost_of_pass(tests)
    subprocess.run([fencepost.program, "proxy-latency"], check=True)
    print()
    hunts = [fencepost.hunt(run.client, run.seconds) for run in tests]

    def row(name: str, runs: list[Run]) -> list[object]:
        results = [run.result for run in runs]
        buggy = [run for run in runs if run.client.bug]
        found, minutes = results.count("found"), sum(run.seconds for run in buggy) / 60
        rate = f"{found / minutes:.2f}" if buggy else ""
        undecided = sum(run.exit_code not in (PASSED, FINDING) for run in runs)
        return [name, f"{found} of {len(buggy)}", f"{minutes:.1f}", rate, results.count("false alarm"), undecided]

    print_table(
        ["Command", "Bugs found", "Minutes", "Bugs per minute", "False alarms", "No verdict"],
        [row("`fencepost test`", tests), row("`fencepost hunt`", hunts)],
    )


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("only", nargs="*", metavar="NAME", help="a system, a client name or SYSTEM/NAME (default: all)")
    parser.add_argument("--fencepost", default="fencepost", help="the program to run (default: fencepost on the PATH)")
    parser.add_argument("--out", type=Path, default=Path("runs"), help="where to create the folder of results")
    parser.add_argument("--jobs", type=int, help="how many cases `fencepost test` runs at once")
    parser.add_argument("--latency", type=float, default=0.0, metavar="SECONDS", help="delay every request of a client")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument(
        "--benchmark",
        action="store_true",
        help="also print time, memory and proxy latency, and give `fencepost hunt` the same time on each client",
    )
    mode.add_argument("--fail-fast", action="store_true", help="stop each test at its first finding, and time that")
    args = parser.parse_args()
    if not 0 <= args.latency <= 10:
        parser.error("--latency must be between 0 and 10 seconds")
    try:
        chosen = [replace(client, latency=args.latency) for client in select(read_clients(), args.only)]
    except LookupError as error:
        parser.error(str(error))
    if not shutil.which(args.fencepost):
        parser.error(f"cannot run {args.fencepost!r}; give the program's path with --fencepost")
    args.out.mkdir(parents=True, exist_ok=True)
    out = Path(tempfile.mkdtemp(prefix="track-record-", dir=args.out))
    fencepost = Fencepost(args.fencepost, out, args.out / "track-record-packages", args.jobs)
    tests = [fencepost.test(client, *(["--fail-fast"] if args.fail_fast else [])) for client in chosen]
    print_track_record(tests)
    if args.fail_fast:
        print_time_to_finding(tests)
        print_cost_of_pass(tests)
    elif args.benchmark:
        print_benchmark(fencepost, tests)
    return int(any(run.result not in ("found", "missed", "passed") or run.wrong_fixes() for run in tests))


if __name__ == "__main__":
    sys.exit(main())

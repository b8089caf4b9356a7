#!/usr/bin/env python3
"""Runs `fencepost run --faults` on each client of clients.toml, and prints the share of bugs that it finds.

Run it with Python 3.15 or later, after installing requirements.txt. The exit code is 1 if a correct client
does not pass, or a run ends without a verdict. A missed bug is only reported.
"""

import argparse
import re
import shlex
import shutil
import sys
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from run import Client, Run, read_clients, select
from timed_run import timed_run

NO_SYSTEM = "none"
# Several of the services are themselves unsafe if their servers get `clock` or `kill`, whatever the client does.
FAULTS = "pause,partition,client-kill"


def last_line(log: Path) -> str:
    """The run's verdict or error, unwrapped. Only the path of the report may follow it."""
    lines = re.sub(r"\n +", " ", log.read_text(errors="replace")).splitlines()
    return next((line for line in reversed(lines) if line and not line.startswith(("Report:", "Repeat:"))), "")


def run_under_faults(command: Sequence[str], client: Client, worker: Sequence[str], out: Path) -> Run:
    """Runs one client, and prints its exit code and the last line of its output."""
    folder = out / f"{client.system}-{client.name}"
    log = Path(f"{folder}.log")
    timed = timed_run([*command, "--system", client.system, "--out", str(folder), "--", *worker], log)
    run = Run(client, folder, timed.exit_code, timed.seconds, timed.peak_bytes)

    outcome = f"{client.id}: {run.result}, exit code {run.exit_code}, {run.seconds:.0f} s"
    print(f"{outcome}\n    {last_line(log)}", flush=True)
    return run


def print_summary(runs: Sequence[Run]) -> None:
    buggy = [run for run in runs if run.client.bug]
    correct = [run for run in runs if not run.client.bug]
    found = sum(run.result == "found" for run in buggy)
    share = f" ({found / len(buggy):.0%})" if buggy else ""
    print(f"\nBugs found: {found} of {len(buggy)}{share}.")
    print(f"Correct clients that passed: {sum(run.result == 'passed' for run in correct)} of {len(correct)}.")

    for label, result in [("Missed", "missed"), ("False alarms", "false alarm"), ("No verdict", "no verdict")]:
        names = [run.client.id for run in runs if run.result.startswith(result)]
        print(f"{label}: {', '.join(names) or 'none'}.")


def why_left_out(client: Client) -> str:
    """Why a run's result would say nothing about the client's bug. It is empty if the client can be measured."""
    return "It uses no service." if client.system == NO_SYSTEM else client.other_flaws


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("only", nargs="*", metavar="NAME", help="a system, a client name or SYSTEM/NAME (default: all)")
    parser.add_argument("--fencepost", default="fencepost", help="the program to run (default: fencepost on the PATH)")
    parser.add_argument("--out", type=Path, default=Path("runs"), help="where to create the folder of results")
    parser.add_argument("--jobs", type=int, default=1, help="how many clients run at once (default: 1)")
    parser.add_argument("--seed", type=int, default=1, help="the seed of every run (default: 1)")
    parser.add_argument("--faults", default=FAULTS, help=f"the list of faults (default: {FAULTS})")
    parser.add_argument("--duration", default="20s", help="the length of each run's load (default: 20s)")
    parser.add_argument("--rate", default="50", help="cycles per second (default: 50)")
    args = parser.parse_args()

    if args.jobs < 1:
        parser.error("--jobs must be at least 1")
    if not shutil.which(args.fencepost):
        parser.error(f"cannot run {args.fencepost!r}; give the program's path with --fencepost")
    try:
        selected = select(read_clients(), args.only)
    except LookupError as error:
        parser.error(str(error))
    for client in selected:
        if reason := why_left_out(client):
            print(f"{client.id} is left out. {reason}")
    clients = [client for client in selected if not why_left_out(client)]
    if not clients:
        parser.error("a run cannot measure any of these clients; use run.py for them")

    args.out.mkdir(parents=True, exist_ok=True)
    out = Path(tempfile.mkdtemp(prefix="under-faults-", dir=args.out))
    command = [args.fencepost, "run", "--faults", args.faults, "--seed", str(args.seed)]
    command += ["--duration", args.duration, "--rate", args.rate, "--best-effort"]
    print(f"{shlex.join(command)}\nThe results are in {out}.")

    # Clients may share packages, so all are installed before the first run.
    workers = {client.id: client.command(args.out / "track-record-packages") for client in clients}
    with ThreadPoolExecutor(args.jobs) as pool:
        runs = list(pool.map(lambda client: run_under_faults(command, client, workers[client.id], out), clients))

    print_summary(runs)
    return int(any(run.result not in ("found", "missed", "passed") for run in runs))


if __name__ == "__main__":
    sys.exit(main())

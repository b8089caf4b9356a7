#!/usr/bin/env python3
"""Runs `fencepost test --servers` on each bug of raft_service/, and prints the results as Markdown.

It also times the whole test on the correct service and on the built-in systems that it is given.
The exit code is 1 if the correct service does not pass. A missed bug is reported in the table only.
"""

import argparse
import ast
import json
import re
import statistics
import sys
import tempfile
from pathlib import Path

from markdown_text import table
from timed_run import FINDING, PASSED, TimedRun, timed_run

SERVICE = Path(__file__).resolve().parent / "raft_service"
CORRECT = "none"


def bug_names() -> list[str]:
    """The classes of bugs.py, as `--param bug` names them."""
    classes = [node.name for node in ast.parse((SERVICE / "bugs.py").read_text()).body if isinstance(node, ast.ClassDef)]
    return [re.sub(r"(?<!^)(?=[A-Z])", "_", name).lower() for name in classes]


def test(fencepost: str, folder: Path, options: list[str]) -> tuple[TimedRun, str]:
    """Returns the run, and its first failed case with the violated check."""
    run = timed_run([fencepost, "test", "--servers", "--out", str(folder), *options], folder.with_suffix(".log"))
    cases = json.loads((folder / "test.json").read_text())["cases"] if run.exit_code == FINDING else []
    failed = [f"`{case['id']}`: {case['failure']['check']}" for case in cases if case["status"] == "failed"]
    return run, failed[0] if failed else f"no finding (exit code {run.exit_code})"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("bugs", nargs="*", help=f"the bugs to run, or {CORRECT}; the default is all")
    parser.add_argument("--systems", default="", help="built-in systems to time, separated by commas")
    parser.add_argument("--fencepost", default="fencepost")
    parser.add_argument("--out", type=Path, help="an empty folder for the results")
    args = parser.parse_args()
    out = args.out or Path(tempfile.mkdtemp())
    out.mkdir(parents=True, exist_ok=True)
    service = ["--system", str(SERVICE / "service.toml")]
    tests = {bug: [*service, "--param", f"bug={bug}", "--fail-fast"] for bug in args.bugs or [CORRECT, *bug_names()]}
    tests |= {system: ["--system", system] for system in args.systems.split(",") if system}
    results = {}
    for name, options in tests.items():
        results[name] = test(args.fencepost, out / name, options)
        print(f"{name}: {results[name][1]} after {results[name][0].seconds:.0f} s", file=sys.stderr)
    rows = [(name, text, f"{run.seconds:.0f} s", f"{run.peak_bytes >> 20} MB") for name, (run, text) in results.items()]
    print(table(["Bug or system", "Result", "Time", "Controller's memory"], rows))
    found = [run.seconds for name, (run, _) in results.items() if name in bug_names() and run.exit_code == FINDING]
    if found:
        print(f"\nThe median time to a finding was {statistics.median(found):.0f} s.")
    return int(CORRECT in results and results[CORRECT][0].exit_code != PASSED)


if __name__ == "__main__":
    sys.exit(main())

#!/usr/bin/env python3
"""Runs each built-in scenario with the bug of scenarios.toml, and prints the results as Markdown.

It needs a debug build, because only that has raftlock's flaws. The exit code is 1 if a seed misses its
bug, or if the correct lock does not pass.
"""

import argparse
import json
import shlex
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from markdown_text import table
from timed_run import FINDING, PASSED, timed_run

HERE = Path(__file__).resolve().parent


@dataclass(frozen=True)
class Seeded:
    scenario: str
    check: str
    options: str = ""
    bug: str = ""
    flaw: str = ""
    edit: Sequence[str] = ()

    def words(self, options: str) -> list[str]:
        return [word.replace("{here}", str(HERE)) for word in shlex.split(options)]

    def correct_command(self, fencepost: str) -> list[str]:
        return [fencepost, "run", self.scenario, *self.words(self.options)]

    def broken_command(self, fencepost: str, folder: Path) -> list[str]:
        """The command that runs the bug. An edited scenario is written beside `folder`."""
        scenario = self.scenario
        if self.edit:
            explain = [fencepost, "explain", "--kind", "scenario", scenario]
            old, new = self.edit
            scenario = f"{folder}.toml"
            Path(scenario).write_text(subprocess.check_output(explain, text=True).replace(old, new))

        flaw = ["env", f"RAFTLOCK_FLAW={self.flaw}"] if self.flaw else []
        return [*flaw, fencepost, "run", scenario, *self.words(f"{self.options} {self.bug}")]


def run(command: list[str], seed: int, folder: Path) -> int:
    return timed_run([*command, "--seed", str(seed), "--out", str(folder)], folder.with_suffix(".log")).exit_code


def is_caught(seeded: Seeded, seed: int, fencepost: str, out: Path) -> bool:
    """Whether the run fails, and violates the check that the bug is about."""
    folder = out / f"{seeded.scenario}-{seed}"
    if run([*seeded.broken_command(fencepost, folder), "--fail-fast"], seed, folder) != FINDING:
        return False

    checks = json.loads((folder / "verdict.json").read_text())["checks"]
    return any(name.startswith(seeded.check) and check["verdict"] == "violated" for name, check in checks.items())


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenarios", nargs="*", help="the scenarios to run; the default is all")
    parser.add_argument("--fencepost", default="fencepost")
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--jobs", type=int, default=1)
    parser.add_argument("--out", type=Path, help="an empty folder for the results")
    args = parser.parse_args()
    out = args.out or Path(tempfile.mkdtemp())
    out.mkdir(parents=True, exist_ok=True)

    entries = tomllib.loads((HERE / "scenarios.toml").read_text())
    if unknown := sorted(set(args.scenarios) - set(entries)):
        parser.error(f"scenarios.toml has no entry for {', '.join(unknown)}")
    selected = [Seeded(name, **entries[name]) for name in args.scenarios or entries]

    def measure(seeded: Seeded) -> tuple[int, int]:
        caught = sum(is_caught(seeded, seed, args.fencepost, out) for seed in range(1, args.seeds + 1))
        correct = run(seeded.correct_command(args.fencepost), 1, out / seeded.scenario)
        print(f"{seeded.scenario}: caught in {caught} seeds; the correct lock exits with {correct}", file=sys.stderr)
        return caught, correct

    with ThreadPoolExecutor(args.jobs) as pool:
        results = list(pool.map(measure, selected))

    rows = [
        (f"`{seeded.scenario}`", f"`{seeded.check}`", f"{caught} of {args.seeds}")
        for seeded, (caught, _) in zip(selected, results, strict=True)
    ]
    print(table(["Scenario", "Violated check", "Seeds that caught the bug"], rows))
    return int(any(result != (args.seeds, PASSED) for result in results))


if __name__ == "__main__":
    sys.exit(main())

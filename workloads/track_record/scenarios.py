#!/usr/bin/env python3
"""Runs each built-in scenario with the bug of scenarios.toml, and prints the results as Markdown.

It needs a debug build, because only that has raftlock's flaws. It reads the scenarios from the source tree,
so a changed scenario needs no new build. The exit code is 1 if a seed misses its bug, or if the correct lock
does not pass.
"""

import argparse
import json
import shlex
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
SCENARIOS = HERE.parent.parent / "scenarios"


def path_of(scenario: str) -> Path:
    return SCENARIOS / f"{scenario}.toml"


@dataclass(frozen=True)
class Seeded:
    scenario: str
    check: str | list[str]
    options: str = ""
    correct: str = ""
    bug: str = ""
    flaw: str = ""
    edit: Sequence[str] = ()

    def checks(self) -> tuple[str, ...]:
        return (self.check,) if isinstance(self.check, str) else tuple(self.check)

    def words(self, options: str) -> list[str]:
        return [word.replace("{here}", str(HERE)) for word in shlex.split(options)]

    def correct_command(self, fencepost: str) -> list[str]:
        return [fencepost, "run", str(path_of(self.scenario)), *self.words(f"{self.options} {self.correct}")]

    def broken_command(self, fencepost: str, folder: Path) -> list[str]:
        """The command that runs the bug. An edited scenario is written beside `folder`."""
        scenario = path_of(self.scenario)
        if self.edit:
            old, new = self.edit
            edited = scenario.read_text().replace(old, new)
            scenario = folder.with_suffix(".toml")
            scenario.write_text(edited)

        flaw = ["env", f"RAFTLOCK_FLAW={self.flaw}"] if self.flaw else []
        return [*flaw, fencepost, "run", str(scenario), *self.words(f"{self.options} {self.bug}")]


def run(command: list[str], seed: int, folder: Path) -> int:
    return timed_run([*command, "--seed", str(seed), "--out", str(folder)], folder.with_suffix(".log")).exit_code


def is_caught(seeded: Seeded, seed: int, fencepost: str, out: Path) -> bool:
    """Whether the run fails, and violates the check that the bug is about."""
    folder = out / f"{seeded.scenario}-{seed}"
    if run([*seeded.broken_command(fencepost, folder), "--fail-fast"], seed, folder) != FINDING:
        return False

    checks = json.loads((folder / "verdict.json").read_text())["checks"]
    return any(name.startswith(seeded.checks()) and check["verdict"] == "violated" for name, check in checks.items())


def expects_violation(scenario: Path) -> bool:
    """Whether a check, or a class of a check such as `double-holder.limit`, must be violated."""
    expected = tomllib.loads(scenario.read_text()).get("expect", {}).values()
    return any("violated" in (result.values() if isinstance(result, dict) else [result]) for result in expected)


def reproduce(scenarios: list[str], seeds: int, jobs: int, fencepost: str, out: Path) -> int:
    """Runs scenarios that expect a violation. Such a run exits with 0 only if it shows the violation."""

    def count(scenario: str) -> int:
        command = [fencepost, "run", str(path_of(scenario))]
        codes = [run(command, seed, out / f"{scenario}-{seed}") for seed in range(1, seeds + 1)]
        print(f"{scenario}: the seeds exit with {codes}", file=sys.stderr)
        return codes.count(PASSED)

    with ThreadPoolExecutor(jobs) as pool:
        counts = list(pool.map(count, scenarios))

    rows = [(f"`{scenario}`", f"{reproduced} of {seeds}") for scenario, reproduced in zip(scenarios, counts, strict=True)]
    print(table(["Scenario", "Seeds that reproduced the violation"], rows))
    return int(any(reproduced != seeds for reproduced in counts))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenarios", nargs="*", help="the scenarios to run; the default is all")
    parser.add_argument("--fencepost", default="fencepost")
    parser.add_argument("--demonstrations", action="store_true", help="run the scenarios that expect a violation instead")
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--jobs", type=int, default=1)
    parser.add_argument("--out", type=Path, help="an empty folder for the results")
    args = parser.parse_args()
    out = args.out or Path(tempfile.mkdtemp())
    out.mkdir(parents=True, exist_ok=True)

    if args.demonstrations:
        known = sorted(path.stem for path in SCENARIOS.glob("*.toml") if expects_violation(path))
        if unknown := sorted(set(args.scenarios) - set(known)):
            parser.error(f"no scenario that expects a violation is called {', '.join(unknown)}")
        return reproduce(args.scenarios or known, args.seeds, args.jobs, args.fencepost, out)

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
        (f"`{seeded.scenario}`", " or ".join(f"`{check}`" for check in seeded.checks()), f"{caught} of {args.seeds}")
        for seeded, (caught, _) in zip(selected, results, strict=True)
    ]
    print(table(["Scenario", "Violated check", "Seeds that caught the bug"], rows))
    return int(any(result != (args.seeds, PASSED) for result in results))


if __name__ == "__main__":
    sys.exit(main())

#!/usr/bin/env python3
"""Measures how often a gate that accepts one bug fails when a second bug is added.

The bugs are those of redis_clients.py. Two are independent if they change different methods.
The gate is `fencepost test`, or with --faults a run under those faults, which leaves out the bugs that it misses.
The exit code is 1 if fewer than nine in ten gates fail, or if a gate fails without a second bug.
"""

import argparse
import ast
import itertools
import os
import random
import re
import shlex
import subprocess
import sys
import tempfile
import tomllib
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
PASSED, FINDING = 0, 1
Pair = tuple[str, str]
# A gate with a run uses a seed whose findings nobody has seen.
ACCEPTED_SEEDS = (1, 2, 3)
GATE_SEED = 4


def changes_by_bug() -> dict[str, set[str]]:
    """The methods and constants that each buggy client replaces."""
    changes = {}
    for node in ast.parse((HERE / "redis_clients.py").read_text()).body:
        if isinstance(node, ast.ClassDef) and node.bases and not node.name.startswith("Correct"):
            methods = {item.name for item in node.body if isinstance(item, ast.FunctionDef)}
            constants = {ast.unparse(item.targets[0]) for item in node.body if isinstance(item, ast.Assign)}
            changes[re.sub(r"(?<!^)(?=[A-Z])", "-", node.name).lower()] = methods | constants
    return changes


@dataclass(frozen=True)
class Gates:
    fencepost: str
    out: Path
    faults: str | None

    def execute(self, folder: str, bugs: list[str], options: list[str], seed: int) -> int:
        options = ["--system", "redis", "--out", str(self.out / folder), *options]
        worker = [sys.executable, str(HERE / "redis_bug_pair.py"), *bugs]
        if self.faults:
            load = ["--faults", self.faults, "--rate", "20", "--best-effort", "--duration", "20s", "--seed", str(seed)]
            command = ["run", *options, *load, "--worker", shlex.join(worker)]
        else:
            command = ["test", *options, "--", *worker]

        environment = {**os.environ, "PYTHONPATH": str(HERE.parent / "kits/python")}
        with (self.out / f"{folder}.log").open("wb") as log:
            return subprocess.call(
                [self.fencepost, *command], stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment
            )

    def accept(self, bug: str) -> set[str]:
        """Accepts the findings of a lock with one bug, and returns their symptoms. A missed bug has none."""
        seeds = ACCEPTED_SEEDS if self.faults else ACCEPTED_SEEDS[:1]
        folders = []
        for seed in seeds:
            folders.append(f"{bug}-{seed}")
            if self.execute(folders[-1], [bug], [], seed) == FINDING:
                continue
            if self.faults:
                return set()
            sys.exit(f"the test did not find {bug}; see {self.out / folders[-1]}.log")

        known = self.out / f"{bug}.toml"
        command = [self.fencepost, "accept", *(str(self.out / name) for name in folders), "--known", str(known)]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
        return {entry["symptom"] for entry in tomllib.loads(known.read_text())["finding"]}

    def gate(self, accepted: str, *added: str) -> int:
        bugs = [accepted, *added]
        options = ["--known", str(self.out / f"{accepted}.toml"), *([] if self.faults else ["--fail-fast"])]
        code = self.execute(f"gate-{'+'.join(bugs)}", bugs, options, GATE_SEED)
        print(f"accepted {accepted}, added {', '.join(added) or 'nothing'}: exit code {code}", flush=True)
        return code


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pairs", type=int, default=20)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--fencepost", default="fencepost")
    parser.add_argument("--out", type=Path, help="an empty folder for the results")
    parser.add_argument("--faults", metavar="LIST", help="measure `run --faults LIST` instead of `test`")
    parser.add_argument("--jobs", type=int, default=1, help="how many gates run at once (default: 1)")
    args = parser.parse_args()
    gates = Gates(args.fencepost, args.out or Path(tempfile.mkdtemp()), args.faults)
    gates.out.mkdir(parents=True, exist_ok=True)

    changes = changes_by_bug()
    pool = ThreadPoolExecutor(args.jobs)
    symptoms = dict(zip(changes, pool.map(gates.accept, changes), strict=True))
    changes = {bug: changed for bug, changed in changes.items() if symptoms[bug]}
    independent: list[Pair] = [(a, b) for a, b in itertools.permutations(changes, 2) if not changes[a] & changes[b]]
    random.Random(args.seed).shuffle(independent)
    alike = [(a, b) for a, b in independent if symptoms[a] & symptoms[b]]
    pairs = list(dict.fromkeys(alike[: (args.pairs + 1) // 2] + independent))[: args.pairs]

    accepted = sorted({first for first, _ in pairs})
    green = [bug for bug, code in zip(accepted, pool.map(gates.gate, accepted), strict=True) if code == PASSED]
    codes = pool.map(lambda pair: gates.gate(*pair) if pair[0] in green else None, pairs)
    red = [pair for pair, code in zip(pairs, codes, strict=True) if code == FINDING]
    print(f"{len(green)} of {len(accepted)} gates passed with only the accepted bug.")
    print(f"{len(red)} of {len(pairs)} failed with a second bug. {len(set(pairs) & set(alike))} pairs share a symptom.")
    return int(green != accepted or 10 * len(red) < 9 * len(pairs))


if __name__ == "__main__":
    sys.exit(main())

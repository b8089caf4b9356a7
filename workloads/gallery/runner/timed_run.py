"""Runs one `fencepost` command and measures it."""

import json
import os
import re
import resource
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from time import monotonic

from . import REPOSITORY

KITS = REPOSITORY / "workloads/kits"
PASSED, FINDING = 0, 1


@dataclass(frozen=True)
class TimedRun:
    exit_code: int
    seconds: float
    peak_bytes: int
    cpu_seconds: float
    """It includes every child that ended meanwhile, so it is right only if one command runs at a time."""


def peak_memory(pid: int) -> int:
    """The controller's peak resident size in bytes, without its workers. It is 0 once the process has exited."""
    match = re.search(r"VmHWM:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text())
    peak = int(match[1]) * 1024 if match else 0
    # A test that ends with scenarios runs its cases in a child process.
    with suppress(OSError):
        for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()[:1]:
            if b"--cases-only" in Path(f"/proc/{child}/cmdline").read_bytes():
                peak = max(peak, peak_memory(int(child)))
    return peak


def children_cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def timed_run(command: Sequence[str], log: Path) -> TimedRun:
    """Runs the command with the Python kit on its path, and writes its output to `log`."""
    environment = {**os.environ, "PYTHONPATH": str(KITS / "python")}
    started, cpu_before, peak = monotonic(), children_cpu_seconds(), 0
    with (
        log.open("wb") as output,
        subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=environment) as process,
    ):
        while process.returncode is None:
            peak = max(peak, peak_memory(process.pid))
            with suppress(subprocess.TimeoutExpired):
                process.wait(0.05)
    return TimedRun(process.returncode, monotonic() - started, peak, children_cpu_seconds() - cpu_before)


def failed_cases(folder: Path) -> dict[str, str]:
    """The failed cases in a results folder of `fencepost test`, simplest first, each with its violated check."""
    cases = json.loads((folder / "test.json").read_text())["cases"]
    return {case["id"]: case.get("failure", {}).get("check", "") for case in cases if case["status"] == "failed"}

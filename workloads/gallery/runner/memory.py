"""Measures the memory of a whole tree of processes."""

import os
import resource
import threading
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

SAMPLE_SECONDS = 0.25
Outcome = TypeVar("Outcome")


@dataclass(frozen=True)
class Process:
    pid: int
    resident_pages: int
    ticks: int
    """Its CPU time so far."""


def descendants() -> Iterator[Process]:
    children: defaultdict[int, list[Process]] = defaultdict(list)
    for pid in filter(str.isdigit, os.listdir("/proc")):
        try:
            fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
        except (FileNotFoundError, ProcessLookupError):
            continue
        children[int(fields[1])].append(Process(int(pid), int(fields[21]), int(fields[11]) + int(fields[12])))

    unvisited = [os.getpid()]
    while unvisited:
        for child in children.pop(unvisited.pop(), []):
            unvisited.append(child.pid)
            yield child


def descendants_resident_bytes() -> int:
    """The sum of the resident sizes of this process's descendants. A shared page counts once for each process."""
    return sum(process.resident_pages for process in descendants()) * resource.getpagesize()


def with_peak_memory(work: Callable[[], Outcome]) -> tuple[Outcome, int]:
    """Calls `work`, and also returns the most bytes that this process's descendants used together meanwhile."""
    finished = threading.Event()

    def sample() -> int:
        peak = 0
        while not finished.wait(SAMPLE_SECONDS):
            peak = max(peak, descendants_resident_bytes())
        return peak

    with ThreadPoolExecutor(1) as pool:
        sampling = pool.submit(sample)
        try:
            outcome = work()
        finally:
            finished.set()
        return outcome, sampling.result()

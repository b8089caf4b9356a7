"""Samples the descendants of this process while it waits for some work."""

import os
import threading
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

SAMPLE_SECONDS = 0.25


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


def with_samples[Outcome, Figure](work: Callable[[], Outcome], summarise: Callable[[Iterator[list[Process]]], Figure]) -> tuple[Outcome, Figure]:
    """Calls `work`, and also returns what `summarise` makes of the samples that are taken meanwhile."""
    finished = threading.Event()

    def samples() -> Iterator[list[Process]]:
        while not finished.wait(SAMPLE_SECONDS):
            yield list(descendants())

    with ThreadPoolExecutor(1) as pool:
        summary = pool.submit(summarise, samples())
        try:
            outcome = work()
        finally:
            finished.set()
        return outcome, summary.result()

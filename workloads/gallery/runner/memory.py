"""Measures the memory of a whole tree of processes."""

import os
import resource
import threading
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

SAMPLE_SECONDS = 0.25
Outcome = TypeVar("Outcome")


def descendants_resident_bytes() -> int:
    """The sum of the resident sizes of this process's descendants. A shared page counts once for each process."""
    children: defaultdict[int, list[tuple[int, int]]] = defaultdict(list)
    for pid in filter(str.isdigit, os.listdir("/proc")):
        try:
            fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
        except (FileNotFoundError, ProcessLookupError):
            continue
        parent, resident_pages = int(fields[1]), int(fields[21])
        children[parent].append((int(pid), resident_pages))
    pages, unvisited = 0, [os.getpid()]
    while unvisited:
        for child, resident_pages in children.pop(unvisited.pop(), []):
            pages += resident_pages
            unvisited.append(child)
    return pages * resource.getpagesize()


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

"""Measures how the processes of a run share the processors during its load."""

import os
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path

from .sampling import Process, with_samples


def role(pid: int) -> str:
    """Whether a process is a part of Fencepost or a server. A user's worker counts as Fencepost's."""
    words = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
    is_server = os.path.basename(words[0]).startswith((b"etcd", b"redis")) or words[1:2] == [b"node"]
    return "service" if is_server else "fencepost"


def own_share(samples: Iterator[list[Process]]) -> float:
    roles: dict[int, str] = {}
    before: dict[int, int] = {}
    ticks: Counter[str] = Counter()
    for sample in samples:
        now = {process.pid: process.ticks for process in sample}
        for pid in now:
            try:
                roles[pid] = role(pid)
            except (FileNotFoundError, ProcessLookupError):
                roles.setdefault(pid, "fencepost")

        if any(roles[pid] == "service" for pid in now):
            for pid, total in now.items():
                ticks[roles[pid]] += total - before.get(pid, 0)
        before = now
    return ticks["fencepost"] / max(ticks.total(), 1)


def with_own_share[Outcome](work: Callable[[], Outcome]) -> tuple[Outcome, float]:
    """Calls `work`, and also returns the share of its CPU time that the servers did not use while they ran."""
    return with_samples(work, own_share)

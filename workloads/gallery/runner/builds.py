"""Installs Fencepost from a commit of this repository, and measures what that costs."""

import resource
import shutil
from dataclasses import dataclass
from pathlib import Path

from . import REPOSITORY
from .environments import call


@dataclass(frozen=True)
class Build:
    name: str
    program: Path
    cpu_seconds: float | None = None
    """The processor time of `cargo install`. It is unknown for a program that was built elsewhere."""


def children_cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def build(revision_or_program: str, cache: Path) -> Build:
    """A commit is installed with an empty target folder, unless `cache` has its program already."""
    if Path(revision_or_program).is_file():
        return Build(revision_or_program, Path(revision_or_program).resolve())
    commit = call("git", "rev-parse", "--short=8", f"{revision_or_program}^{{commit}}", cwd=REPOSITORY).strip()
    folder = cache / commit
    source, figure = folder / "source", folder / "cpu-seconds"
    if not figure.exists():
        shutil.rmtree(folder, ignore_errors=True)
        call("git", "clone", "--quiet", "--no-checkout", REPOSITORY, source)
        call("git", "checkout", "--quiet", commit, cwd=source)
        call("cargo", "fetch", "--locked", cwd=source)
        before = children_cpu_seconds()
        places = ["--root", str(folder), "--target-dir", str(source / "target")]
        call("cargo", "install", "--locked", "--timings", "--path", "harness", *places, cwd=source)
        figure.write_text(f"{children_cpu_seconds() - before}\n")
    return Build(commit, folder / "bin/fencepost", float(figure.read_text()))

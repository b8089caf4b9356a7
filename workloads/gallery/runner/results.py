"""Runs `fencepost test` on a release, and keeps its result between invocations."""

import json
import shutil
from dataclasses import asdict, dataclass, field
from pathlib import Path

from . import REPOSITORY
from .catalog import Release
from .timed_run import FINDING, PASSED, failed_cases, timed_run


@dataclass(frozen=True)
class Result:
    error: str = ""
    """Why the release has no verdict. It is empty if the test passed or failed."""
    failures: dict[str, str] = field(default_factory=dict)
    """The failed cases, simplest first, each with its violated check."""
    seconds: float | None = None
    server: str = ""
    renewer: str = ""


@dataclass(frozen=True)
class Store:
    """A folder with the results folder, the log and the summary of each release's latest test."""

    root: Path

    def folder(self, release: Release) -> Path:
        return self.root / release.id

    def log(self, release: Release) -> Path:
        return self.root / f"{release.id}.log"

    def summary(self, release: Release) -> Path:
        return self.root / f"{release.id}.json"

    def clear(self, release: Release) -> None:
        self.root.mkdir(parents=True, exist_ok=True)
        self.summary(release).unlink(missing_ok=True)
        shutil.rmtree(self.folder(release), ignore_errors=True)

    def save(self, release: Release, result: Result) -> None:
        saved = {"fingerprint": release.fingerprint(), "result": asdict(result)}
        self.summary(release).write_text(json.dumps(saved, indent=1))

    def load(self, release: Release) -> Result | None:
        """The saved result, unless it is missing, damaged, or from a different version or adapter."""
        try:
            saved = json.loads(self.summary(release).read_text())
            return Result(**saved["result"]) if saved["fingerprint"] == release.fingerprint() else None
        except (FileNotFoundError, KeyError, TypeError, ValueError):
            return None


def read_result(folder: Path, exit_code: int, seconds: float) -> Result:
    if exit_code not in (PASSED, FINDING) or not (folder / "test.json").exists():
        return Result(error=f"no verdict (exit code {exit_code})", seconds=seconds)
    test = json.loads((folder / "test.json").read_text())
    if test.get("interrupted"):
        return Result(error="interrupted", seconds=seconds)
    lock = test["lock"]
    if not lock.get("lease"):
        renewer = "no lease"
    elif lock.get("self_renewing"):
        renewer = "library"
    else:
        renewer = "kit" if test["renews"] else "nobody"
    server = f"{lock['name']} {lock.get('version') or ''}".strip()
    return Result(failures=failed_cases(folder), seconds=seconds, server=server, renewer=renewer)


def run_test(fencepost: str, host: str, release: Release, worker: list[str], store: Store) -> Result:
    """Runs the plain test: no option tells it where to look for a bug."""
    system = str(REPOSITORY / release.system) if release.system.endswith(".toml") else release.system
    folder = store.folder(release)
    command = [fencepost, "test", "--system", system, "--on", host, "--out", str(folder), "--", *worker]
    run = timed_run(command, store.log(release))
    return read_result(folder, run.exit_code, run.seconds)

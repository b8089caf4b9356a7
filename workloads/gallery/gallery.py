#!/usr/bin/env python3
"""Runs real lock libraries under faults and writes the table of docs/reference/gallery.md.

    python3 workloads/gallery/gallery.py --fencepost target/release/fencepost --write

With --test it runs `fencepost test` on each library instead, and prints the findings.

Libraries are installed into a folder of their own (--work). Rows whose language or packages are missing are left out, with
a word. Runs that are there already are not made again. What a violation means is read in its history by a person, and
written on the page beside the table.
"""

from __future__ import annotations

import argparse
import glob
import json
import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Callable, Optional

HERE = Path(__file__).resolve().parent
KITS, PAGE = HERE.parent / "kits", HERE.parent.parent / "docs" / "reference" / "gallery.md"
FAULTS = ("healthy", "holder-paused", "server-killed", "partition", "connection-lost")
BEGIN, END = "<!-- the table is written by workloads/gallery/gallery.py -->", "<!-- end of the table -->"
JARS = ["curator-client", "curator-framework", "curator-recipes", "zookeeper", "zookeeper-jute", "guava", "slf4j-api", "slf4j-nop"]
DEBIAN_GO = Path(os.environ.get("GOCODE", "/usr/share/gocode"))


@dataclass
class Row:
    name: str
    system: str
    command: list[str]
    """Of its worker; none where something is missing, which `lacks` says."""
    lacks: str = ""
    faults: tuple[str, ...] = FAULTS


def python(work: Path) -> str:
    """An interpreter that has the libraries and the kit."""
    interpreter = work / "venv" / "bin" / "python"
    if not interpreter.exists():
        subprocess.run([sys.executable, "-m", "venv", work / "venv"], check=True)
        wanted = ["--requirement", str(HERE / "requirements.txt"), str(KITS / "python")]
        subprocess.run([str(interpreter), "-m", "pip", "install", "--quiet", *wanted], check=True)
    return str(interpreter)


def java(work: Path) -> tuple[list[str], str]:
    found = [f"/usr/share/java/{jar}.jar" for jar in JARS] + sorted(glob.glob("/usr/share/java/netty-*.jar"))
    if not shutil.which("javac") or not all(map(os.path.exists, found)):
        return [], "a JDK and Debian's libcurator-recipes-java"
    classes = ":".join([str(work / "java"), *found])
    sources = [KITS / "java" / "Fencepost.java", HERE / "CuratorMutex.java"]
    subprocess.run(["javac", "-nowarn", "-cp", classes, "-d", work / "java", *sources], check=True)
    return ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classes, "CuratorMutex"], ""


def go(work: Path) -> tuple[list[str], str]:
    if not shutil.which("go") or not (DEBIAN_GO / "src/go.etcd.io/etcd/clientv3").exists():
        return [], "Go and Debian's golang-etcd-server-dev"
    kit = work / "go" / "src" / "fencepost"
    kit.parent.mkdir(parents=True, exist_ok=True)
    if not kit.exists():
        kit.symlink_to(KITS / "go")
    env = {**os.environ, "GO111MODULE": "off", "GOPATH": f"{work / 'go'}:{DEBIAN_GO}"}
    subprocess.run(["go", "build", "-o", work / "etcd-mutex", "."], cwd=HERE / "etcd_mutex", env=env, check=True)
    return [str(work / "etcd-mutex")], ""


def rows(work: Path, only: list[str]) -> list[Row]:
    interpreter = python(work)

    def worker(file: str, *args: str) -> list[str]:
        return [interpreter, "-B", str(HERE / file), *args]

    def built(name: str, build: Callable[[Path], tuple[list[str], str]]) -> tuple[list[str], str]:
        return build(work) if not only or name in only else ([], "")

    every = [
        Row("redis-py", "redis", worker("redis_py.py")),
        Row("python-redis-lock", "redis", worker("python_redis_lock.py")),
        Row("sherlock", "redis", worker("sherlock_redis.py")),
        Row("sherlock-none", "redis", worker("sherlock_redis.py", "none"), faults=FAULTS[:1]),
        Row("redlock-py", "redlock", worker("redlock_py.py")),
        Row("psycopg", "postgres", worker("psycopg_advisory.py")),
        Row("etcd3gw", "etcd", worker("etcd3gw_lock.py")),
        Row("etcd-mutex", "etcd", *built("etcd-mutex", go)),
        Row("kazoo", "zookeeper", worker("kazoo_lock.py")),
        Row("kazoo-semaphore", "zookeeper", worker("kazoo_lock.py")),
        Row("curator", "zookeeper", *built("curator", java)),
        Row("pottery", "redlock", worker("pottery_redlock.py")),
    ]
    return [row for row in every if not only or row.name in only]


def scenario(row: Row, fault: str, work: Path) -> Path:
    """That of the fault; a semaphore has two permits."""
    text = (HERE / "faults" / f"{fault}.toml").read_text()
    if row.name.endswith("semaphore"):
        text = 'mode = "semaphore"\npermits = 2\n' + text
    file = work / f"{row.name}-{fault}.toml"
    file.write_text(text)
    return file


def run(fencepost: Optional[str], row: Row, fault: str, seed: int, work: Path, host: str) -> Path:
    out = work / "runs" / f"{row.name}-{fault}-{seed}"
    if fencepost and not (out / "verdict.json").exists():
        shutil.rmtree(out, ignore_errors=True)
        command = [fencepost, "run", str(scenario(row, fault, work)), "--system", row.system, "--on", host]
        command += ["--seed", str(seed), "--out", str(out), "--json", "--worker", " ".join(row.command)]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        print(f"{out.name}: exit {done.returncode} {done.stderr.strip().splitlines()[-1:] or ''}", flush=True)
    return out


def violated(out: Path) -> tuple[str, list[str]]:
    """How the run came out, and the checks that it violated, the parts of a check for the whole."""
    verdict = json.loads((out / "verdict.json").read_text())
    found = [name for name, check in verdict["checks"].items() if check["verdict"] == "violated"]
    return verdict["outcome"], [n for n in found if not any(other.startswith(n + ".") for other in found)]


def cell(outs: list[Path]) -> str:
    """`held`, or each check that was violated and in how many runs."""
    outs = [out for out in outs if (out / "verdict.json").exists()]
    told = [violated(out) for out in outs]
    counts = {name: sum(name in found for _, found in told) for _, found in told for name in found}
    for outcome, _ in told:
        if outcome not in ("as-expected", "violated"):
            counts[outcome] = counts.get(outcome, 0) + 1
    lines = [f"`{name}` {n}/{len(outs)}" for name, n in sorted(counts.items())]
    return "<br>".join(lines) or (f"held {len(outs)}/{len(outs)}" if outs else "")


def table(rows: list[Row], results: dict[tuple[str, str], list[Path]], seeds: int) -> str:
    lines = ["| library | on | " + " | ".join(f.replace("-", " ") for f in FAULTS) + " |", "|---" * (len(FAULTS) + 2) + "|"]
    for row in rows:
        if not (results[row.name, FAULTS[0]][0] / "run.json").exists():
            continue
        facts = json.loads((results[row.name, FAULTS[0]][0] / "run.json").read_text())
        on = f"{row.system} {facts['system'].get('version') or ''}".strip()
        name = facts["versions"]["worker:0"] + (", Semaphore" if row.name.endswith("semaphore") else "")
        lines.append(f"| [{name}](#{row.name}) | {on} | " + " | ".join(cell(results.get((row.name, f), [])) for f in FAULTS) + " |")
    return "\n".join([*lines, "", f"Up to {seeds} runs of each."])


def write(text: str) -> None:
    """Between the marks of the page; what stands around them was written by a person who had read the runs."""
    head, _, rest = PAGE.read_text().partition(BEGIN)
    PAGE.write_text(f"{head}{BEGIN}\n{text}\n{END}{rest.partition(END)[2]}")


def test(fencepost: str, row: Row, work: Path, host: str) -> None:
    """Runs `fencepost test` on a library, replacing its earlier results."""
    out = work / "tests" / row.name
    shutil.rmtree(out, ignore_errors=True)
    print(f"\n{row.name}", flush=True)
    command = [fencepost, "test", "--system", row.system, "--on", host, "--out", str(out), "--", *row.command]
    subprocess.run(command, stdin=subprocess.DEVNULL, check=False)


def main() -> None:
    options = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    options.add_argument("--fencepost", default="target/release/fencepost")
    options.add_argument("--work", type=Path, default=Path("target/gallery"))
    options.add_argument("--on", default="local")
    options.add_argument("--seeds", type=int, default=3)
    options.add_argument("--jobs", type=int, default=1, help="runs side by side")
    options.add_argument("--only", nargs="*", default=[])
    options.add_argument("--made", action="store_true", help="run nothing: the table of the runs that are there")
    options.add_argument("--write", action="store_true", help="write docs/reference/gallery.md")
    options.add_argument("--test", action="store_true", help="run `fencepost test` instead of the scenarios")
    args = options.parse_args()
    if args.test and (args.made or args.write):
        options.error("--test prints its results, and cannot be combined with --made or --write")
    work = args.work.resolve()
    work.mkdir(parents=True, exist_ok=True)
    chosen = rows(work, args.only)
    for row in chosen:
        if row.lacks:
            print(f"skipped: {row.name} needs {row.lacks}")
    if args.test:
        for row in chosen:
            if row.name.endswith("semaphore"):
                print(f"\nskipped: {row.name}, because `fencepost test` takes exclusive locks only")
            elif not row.lacks:
                test(args.fencepost, row, work, args.on)
        return
    runs = [(r, f, seed) for seed in range(1, args.seeds + 1) for r in chosen if not r.lacks for f in r.faults]
    results: dict[tuple[str, str], list[Path]] = {}
    with ThreadPoolExecutor(args.jobs) as pool:
        outs = pool.map(lambda r: run(None if args.made else args.fencepost, r[0], r[1], r[2], work, args.on), runs)
        for (row, fault, _), out in zip(runs, outs):
            results.setdefault((row.name, fault), []).append(out)
    text = table([row for row in chosen if not row.lacks], results, args.seeds)
    if args.write:
        write(text)
    print(text)


if __name__ == "__main__":
    main()

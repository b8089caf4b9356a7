#!/usr/bin/env python3
"""Runs `fencepost test` on published lock libraries, and prints or rewrites the tables of workloads/gallery/README.md.

It needs Python 3.15, and `python3.11` for the releases. The exit code is 1 if a release could not be installed or has no verdict.
A finding or a missed bug is reported in the tables only.
"""

import argparse
import shutil
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from runner import GALLERY, REPOSITORY
from runner.catalog import CatalogError, Library, Pair, Release, read_libraries, read_pairs
from runner.environments import InstallError, prepare_worker
from runner.results import Result, Store, run_test
from runner.tables import libraries_table, pairs_table, replace_table

PAGE = REPOSITORY / "workloads/gallery/README.md"
RELEASE_BUILD = REPOSITORY / "target/release/fencepost"


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    program = str(RELEASE_BUILD) if RELEASE_BUILD.exists() else "fencepost"
    add("--fencepost", default=program, help="the program to run (default: the release build, or the one on the PATH)")
    add("--work", type=Path, default=REPOSITORY / "target/gallery", help="where packages and results are kept")
    add("--on", default="local", choices=["local", "docker"], help="where the servers run")
    add("--jobs", type=int, default=1, help="how many releases are tested at once (default: 1)")
    add("--only", nargs="*", default=[], metavar="NAME", help="entries by name, or all `libraries` or `pairs`")
    add("--write", action="store_true", help="rewrite the page, with saved results for the entries that were not run")
    add("--seeds", type=int, help="has no effect, because the test uses no seed")
    mode = parser.add_mutually_exclusive_group().add_argument
    mode("--resume", action="store_true", help="run only the releases that have no saved verdict")
    mode("--made", action="store_true", help="run nothing, and use the saved results")
    mode("--install", action="store_true", help="install the releases and build the adapters, but run nothing")
    mode("--test", action="store_true", help="run the tests (the default)")
    args = parser.parse_args()
    if args.seeds is not None:
        report("warning: --seeds has no effect, because the test uses no seed")
    if args.jobs < 1:
        parser.error("--jobs must be at least 1")
    if args.install and args.write:
        parser.error("--install produces no results, so it cannot be combined with --write")
    if not (args.made or args.install or shutil.which(args.fencepost)):
        parser.error(f"cannot run {args.fencepost!r}; give the program's path with --fencepost")
    return args


def report(message: str) -> None:
    print(message, file=sys.stderr, flush=True)


def install(releases: Sequence[Release], cache: Path) -> dict[Release, list[str] | InstallError]:
    workers: dict[Release, list[str] | InstallError] = {}
    for release in releases:
        report(f"{release.id}: preparing {release.requirement}")
        try:
            workers[release] = prepare_worker(release, cache)
        except InstallError as error:
            report(f"{release.id}: error: {error}")
            workers[release] = error
    return workers


def test(args: argparse.Namespace, releases: Sequence[Release], store: Store) -> None:
    # Everything is installed first, so that no installation competes with a test for the processor.
    workers = install(releases, args.work.resolve() / "environments")

    def test_one(release: Release) -> None:
        store.clear(release)
        worker = workers[release]
        if isinstance(worker, InstallError):
            store.log(release).write_text(f"{worker}\n")
            result = Result(error="not installed")
        else:
            result = run_test(args.fencepost, args.on, release, worker, store)
        store.save(release, result)
        outcome = result.error or (f"failed {len(result.failures)} case(s)" if result.failures else "passed")
        report(f"{release.id}: {outcome}, see {store.log(release)}")

    with ThreadPoolExecutor(args.jobs) as pool:
        list(pool.map(test_one, releases))


def releases_of(libraries: Sequence[Library], pairs: Sequence[Pair]) -> list[Release]:
    return [library.release for library in libraries] + [release for pair in pairs for release in pair.releases]


def publish(libraries: Sequence[Library], pairs: Sequence[Pair], store: Store, write: bool) -> int:
    """Prints the tables, and writes them if every release has a result. Returns the exit code."""
    saved = {release.id: store.load(release) for release in releases_of(libraries, pairs)}
    results = {id: result or Result(error="not run") for id, result in saved.items()}
    tables = {}
    if libraries:
        tables["libraries"] = libraries_table(libraries, results)
    if pairs:
        tables["pairs"] = pairs_table(pairs, results)
    print("\n\n".join(tables.values()))
    for library in libraries:
        if results[library.release.id].failures and not library.section:
            report(f"warning: {library.name} failed, but its entry names no `section` that describes the finding")
    if errors := [id for id, result in results.items() if result.error]:
        report(f"error: no verdict for {', '.join(errors)}; run them with --resume")
    if write and None in saved.values():
        report(f"error: {PAGE} was not changed, because some releases have not been run")
    elif write:
        page = PAGE.read_text()
        for name, text in tables.items():
            page = replace_table(page, name, text)
        PAGE.write_text(page)
    return int(bool(errors))


def main() -> int:
    args = parse_arguments()
    libraries, pairs = read_libraries(GALLERY / "libraries.toml"), read_pairs(GALLERY / "pairs/pairs.toml")
    names = ["libraries", "pairs", *(library.name for library in libraries), *(pair.name for pair in pairs)]
    if unknown := [name for name in args.only if name not in names]:
        raise CatalogError(f"no entry is named {unknown[0]!r}; the names are {', '.join(names)}")
    only = set(args.only or names)
    chosen_libraries = [library for library in libraries if only & {library.name, "libraries"}]
    chosen_pairs = [pair for pair in pairs if only & {pair.name, "pairs"}]
    releases = releases_of(chosen_libraries, chosen_pairs)
    if args.install:
        workers = install(releases, args.work.resolve() / "environments")
        return int(any(isinstance(worker, InstallError) for worker in workers.values()))
    store = Store(args.work.resolve() / "results")
    if args.resume:
        releases = [release for release in releases if (result := store.load(release)) is None or result.error]
    if not args.made:
        test(args, releases, store)
    if args.write:
        return publish(libraries, pairs, store, write=True)
    return publish(chosen_libraries, chosen_pairs, store, write=False)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except CatalogError as error:
        report(f"error: {error}")
        sys.exit(2)
    except KeyboardInterrupt:
        sys.exit(130)

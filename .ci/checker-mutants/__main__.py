"""Changes the checker's own code in one place, and looks whether a test of its crates notices.

    python3 .ci/checker-mutants --only checks/liveness/fair.rs     # after adding tests: survivors against new and changed tests
    python3 .ci/checker-mutants --only fast/ --budget inf # with the slow tests too
    python3 .ci/checker-mutants --again --apart           # everything, believing no earlier result: for a figure to quote

Wants Linux, Python 3.15, `cargo install cargo-mutants --version 27.1.0 --locked` and `pip install tree-sitter tree-sitter-rust`.

cargo-mutants lists the mutants. All are compiled into one copy under target/checker-mutants, each behind a switch, and each is tried
with the tests that reach its switch. A result is kept until the mutant's function changes, or the test, or what the test names in its own
file. Other changes (a generator in another file, the corpus, a caller) are not noticed: --again.

A survivor is killed by a new test or argued in checker/survivors/*.toml; the README there says how. The exit code is 1 where a mutant is
unargued or not tried, or where an argument's mutant is gone or killed."""

import argparse
import os
import sys
from concurrent.futures import ThreadPoolExecutor

sys.dont_write_bytecode = True

import build
import listing
import report
import trial
from listing import say


def sweep(args, chosen, trials, programs, pool):
    outcomes = {m: trials.outcome(m) for m in chosen}
    due = [m for m, outcome in outcomes.items() if outcome == "not tried" or outcome == "survived" and trials.due(m)[0]]
    switched = [m for m in due if m.number not in trials.without and not args.really]
    say(f"{len(switched)} mutants to be tried")
    for n, _ in enumerate(pool.map(lambda m: trials.attempt(m, programs), switched), 1):
        if n % 100 == 0:
            trials.save()
            say(f"{n} of {len(switched)}")
    for m in chosen if args.really else [m for m in due if args.apart and m.number in trials.without]:
        if args.really:
            trials.results.pop(m.number, None)
        if built := build.apart(m):
            if trials.without.get(m.number) == "unviable":
                trials.without[m.number] = "apart"
                trials.without.save()
            trials.attempt(m, built, slower=10)
        else:
            trials.results[m.number] = {"outcome": "unviable"}
        trials.save()
        say(f"built apart: {trials.outcome(m)} (before: {outcomes[m]}): {m.key}")


def main():
    options = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    options.add_argument("--only", nargs="+", action="extend", metavar="TEXT", help="mutants with one of these in their place or key")
    options.add_argument("--budget", type=float, default=2, help="CPU seconds of tests for one mutant (2; inf: all; 0: only report)")
    options.add_argument("--again", action="store_true", help="measure all tests anew, and forget the chosen mutants' results")
    options.add_argument("--apart", action="store_true", help="build those one by one that can have no switch")
    options.add_argument("--really", action="store_true", help="build every chosen mutant by itself: a check of this tool")
    options.add_argument("--files", action="store_true", help="a row for each file, not for each area")
    options.add_argument("--jobs", type=int, default=os.cpu_count())
    args = options.parse_args()
    argued, mutants = report.arguments(), listing.mutants()
    chosen = [m for m in mutants if not args.only or any(text in m.place or text in m.key for text in args.only)]
    if not chosen:
        sys.exit("no such mutants")
    say("building")
    programs, without = build.together(mutants)
    with ThreadPoolExecutor(args.jobs) as pool:
        tests = trial.baseline(programs, listing.digest(sorted(m.number for m in mutants)), pool, args.again)
        trials = trial.Trials(tests, mutants, without, args.budget)
        for m in chosen if args.again else []:
            trials.results.pop(m.number, None)
        try:
            if args.budget:
                sweep(args, chosen, trials, programs, pool)
        finally:
            trials.save()
    sys.exit(not report.report(mutants, chosen, trials, argued, args.files))


if __name__ == "__main__":
    main()

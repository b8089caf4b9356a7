"""Formats the gallery's tables, and replaces them in the page."""

from collections.abc import Mapping, Sequence

from .catalog import Library, Pair
from .markdown_text import report_link, table
from .results import Result

Results = Mapping[str, Result]
"""The result of each release, by its id."""

CASES_SHOWN = 2
FOUND, MISSED, PASSED = "found", "missed", "passed"
OTHER_FAILURE, STILL_BUGGY = "fails for another reason", "still shows the bug"


def case_list(cases: Sequence[str]) -> str:
    shown = ", ".join(f"`{case}`" for case in cases[:CASES_SHOWN])
    return f"{shown} and {len(cases) - CASES_SHOWN} more" if len(cases) > CASES_SHOWN else shown


def library_row(library: Library, result: Result) -> list[str]:
    if result.error:
        outcome = f"error: {result.error}"
    elif result.failures:
        outcome = f"[failed](#{library.section})" if library.section else "failed"
    elif library.section:
        outcome = f"[missed a bug](#{library.section})"
    else:
        outcome = PASSED
    server = result.server or library.release.system
    facts = [library.title or library.name, library.release.version, server, result.renewer]
    return [*facts, outcome, case_list(list(result.failures))]


def libraries_table(libraries: Sequence[Library], results: Results) -> str:
    header = ["Library", "Version", "Server", "Renewed by", "Result", "Failing cases"]
    return table(header, (library_row(library, results[library.release.id]) for library in libraries))


def classify(pair: Pair, result: Result, with_bug: str, without_failures: str) -> tuple[str, list[str]]:
    """The outcome of one release of a pair, and the failed cases that it rests on."""
    if result.error:
        return f"error: {result.error}", []
    if reported := [case for case, check in result.failures.items() if pair.is_reported_bug(case, check)]:
        return with_bug, reported
    return (OTHER_FAILURE, list(result.failures)) if result.failures else (without_failures, [])


def pair_outcomes(pair: Pair, results: Results) -> tuple[tuple[str, list[str]], tuple[str, list[str]]]:
    buggy, cases = classify(pair, results[pair.buggy.id], FOUND, MISSED)
    if buggy == OTHER_FAILURE:
        buggy = f"{MISSED}, but {OTHER_FAILURE}"
    return (buggy, cases), classify(pair, results[pair.fixed.id], STILL_BUGGY, PASSED)


def pair_row(pair: Pair, results: Results) -> list[str]:
    cells = [
        f"{release.version}: **{outcome}**" + (f" ({case_list(cases)})" if cases else "")
        for release, (outcome, cases) in zip(pair.releases, pair_outcomes(pair, results), strict=True)
    ]
    return [pair.library or pair.name, f"{pair.bug} {report_link(pair.report)}", *cells]


def pairs_table(pairs: Sequence[Pair], results: Results) -> str:
    outcomes = [tuple(outcome for outcome, _ in pair_outcomes(pair, results)) for pair in pairs]
    found = sum(buggy == FOUND for buggy, _ in outcomes)
    summary = (
        f"The test found the reported bug in {found} of {len(pairs)} buggy releases."
        f" In {outcomes.count((FOUND, PASSED))} of those pairs, the fixed release passed every case."
    )
    header = ["Library", "Reported bug", "Buggy release", "Fixed release"]
    rows = table(header, (pair_row(pair, results) for pair in pairs))
    notes = "\n".join(
        f"- {pair.library or pair.name} {pair.buggy.version} and {pair.fixed.version}: {pair.note}"
        for pair in pairs
        if pair.note
    )
    return "\n\n".join(filter(None, [summary, rows, notes]))


def replace_table(page: str, name: str, text: str) -> str:
    begin, end = f"<!-- {name}: written by workloads/gallery/gallery.py -->", f"<!-- end of {name} -->"
    before, _, rest = page.partition(begin)
    if end not in rest:
        raise ValueError(f"the page lacks the markers {begin} and {end}")
    return f"{before}{begin}\n{text}\n\n{end}{rest.partition(end)[2]}"

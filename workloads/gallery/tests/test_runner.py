"""Run with `python3 -m unittest discover -s tests` in workloads/gallery. No package or server is needed."""

import io
import json
import tempfile
import unittest
from argparse import Namespace
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import gallery
from runner import GALLERY, catalog, environments, tables
from runner.results import Result, Store, read_result

RELEASE = catalog.Release("a", "lock==1.0", (), "redis", GALLERY / "redis_py.py")
LIBRARY = catalog.Library("a", RELEASE)
PAIR = catalog.Pair(
    name="lock",
    buggy=replace(RELEASE, id="buggy"),
    fixed=replace(RELEASE, id="fixed", requirement="lock==1.1"),
    report="https://github.com/owner/lock/issues/7",
    bug="Release does not check the owner.",
    cases=["release/*/delay-past-lease"],
    check="double-holder",
)
REPORTED = Result(failures={"acquire": "fair", "release/2/delay-past-lease": "double-holder.service"})
UNRELATED = Result(failures={"acquire": "double-holder.service", "release/2/delay-past-lease": "fair"})


class InFolder(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.store = Store(self.folder / "results")
        self.enterContext(redirect_stdout(io.StringIO()))
        self.enterContext(redirect_stderr(io.StringIO()))


class Catalog(InFolder):
    def test_the_committed_entries_are_valid_and_name_sections_of_the_page(self) -> None:
        catalog.read_pairs(GALLERY / "pairs/pairs.toml")
        page = gallery.PAGE.read_text().lower()
        for library in catalog.read_libraries(GALLERY / "libraries.toml"):
            if library.section:
                self.assertIn(f"### {library.section}\n", page.replace(" ", "-").replace("###-", "### "))

    def test_a_malformed_entry_is_named(self) -> None:
        good = f'[[library]]\nname = "a"\nrequirement = "a==1"\nsystem = "redis"\nadapter = "{RELEASE.adapter}"\n'
        for text, problem in [
            (good.replace("a==1", "a>=1"), "one version"),
            (good.replace("system", "sistem"), "'system' is missing"),
            (good.replace("redis_py", "absent"), "does not exist"),
            (good + 'ttl = "5s"', "'ttl'"),
            (good + good, "used twice"),
        ]:
            (self.folder / "file.toml").write_text(text)
            with self.assertRaisesRegex(catalog.CatalogError, f"library a: .*{problem}"):
                catalog.read_libraries(self.folder / "file.toml")

    def test_a_debian_version_is_shown_without_its_epoch_and_revision(self) -> None:
        self.assertEqual(replace(RELEASE, requirement="liblock-java=1:5.4.0-3").version, "5.4.0")


class Libraries(unittest.TestCase):
    def test_a_library_with_a_described_bug_is_never_shown_as_passed(self) -> None:
        buggy = replace(LIBRARY, section="a")
        self.assertIn("passed", tables.library_row(LIBRARY, Result()))
        self.assertIn("[missed a bug](#a)", tables.library_row(buggy, Result()))
        self.assertIn("[failed](#a)", tables.library_row(buggy, REPORTED))


class Pairs(unittest.TestCase):
    def outcomes(self, buggy: Result, fixed: Result) -> list[str]:
        return [outcome for outcome, _ in tables.pair_outcomes(PAIR, {"buggy": buggy, "fixed": fixed})]

    def test_only_the_reported_case_and_check_count_as_found(self) -> None:
        self.assertEqual(self.outcomes(REPORTED, Result()), ["found", "passed"])
        self.assertEqual(self.outcomes(Result(), REPORTED), ["missed", "still shows the bug"])
        self.assertEqual(
            self.outcomes(UNRELATED, UNRELATED), ["missed, but fails for another reason", "fails for another reason"]
        )

    def test_an_error_is_neither_a_miss_nor_a_pass(self) -> None:
        error = Result(error="not installed")
        self.assertEqual(self.outcomes(error, error), ["error: not installed"] * 2)

    def test_the_summary_counts_a_clean_pair_only_if_the_fixed_release_passed(self) -> None:
        text = tables.pairs_table([PAIR], {"buggy": REPORTED, "fixed": UNRELATED})
        self.assertIn("in 1 of 1 buggy releases. In 0 of those", text)
        self.assertIn("1.0: **found** (`release/2/delay-past-lease`)", text)


class SavedResults(InFolder):
    def test_a_result_is_kept_until_the_release_changes(self) -> None:
        self.store.clear(RELEASE)
        self.store.save(RELEASE, REPORTED)
        self.assertEqual(self.store.load(RELEASE), REPORTED)
        self.assertIsNone(self.store.load(replace(RELEASE, requirement="lock==2.0")))
        self.assertIsNone(self.store.load(replace(RELEASE, adapter=GALLERY / "redlock_py.py")))

    def test_only_exit_codes_0_and_1_are_verdicts(self) -> None:
        self.assertTrue(read_result(self.folder, 1, 2.0).error)
        lock = {"name": "redis", "version": "7", "lease": True, "self_renewing": True}
        (self.folder / "test.json").write_text(json.dumps({"lock": lock, "renews": False, "cases": []}))
        self.assertEqual(read_result(self.folder, 0, 2.0), Result(seconds=2.0, server="redis 7", renewer="library"))
        self.assertTrue(read_result(self.folder, 5, 2.0).error)

    def test_an_interrupted_test_has_no_verdict_even_if_it_had_a_finding(self) -> None:
        (self.folder / "test.json").write_text(json.dumps({"lock": {"name": "redis"}, "interrupted": True}))
        self.assertEqual(read_result(self.folder, 1, 2.0).error, "interrupted")

    def test_an_interrupted_installation_is_not_reused(self) -> None:
        with self.assertRaises(environments.InstallError):
            environments.cached(RELEASE, self.folder, lambda *_: environments.call("false"))
        installed = []
        for _ in range(2):
            environments.cached(RELEASE, self.folder, lambda _, folder: installed.append(folder))
        self.assertEqual(len(installed), 1)


class Page(InFolder):
    def setUp(self) -> None:
        super().setUp()
        self.original = gallery.PAGE.read_text()
        self.page = self.enterContext(patch.object(gallery, "PAGE", self.folder / "gallery.md"))
        self.page.write_text(self.original)

    def test_a_release_that_cannot_be_installed_has_a_row_and_is_an_error(self) -> None:
        library = replace(LIBRARY, release=replace(RELEASE, python="0.0"))
        gallery.test(Namespace(work=self.folder, jobs=1), [library.release], self.store)
        self.assertEqual(gallery.publish([library], [], self.store, write=True), 1)
        self.assertIn("| a | 1.0 | redis |  | error: not installed |", self.page.read_text())

    def test_the_page_is_not_written_while_a_result_is_missing(self) -> None:
        self.assertEqual(gallery.publish([LIBRARY], [], self.store, write=True), 1)
        self.assertEqual(self.page.read_text(), self.original)

    def test_only_the_text_between_the_markers_is_replaced(self) -> None:
        first = tables.replace_table(self.original, "pairs", "first table")
        second = tables.replace_table(first, "pairs", "second table")
        self.assertEqual(second, first.replace("first table", "second table"))

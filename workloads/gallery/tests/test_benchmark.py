"""Tests the benchmark with scripts in place of Fencepost."""

import io
import sys
import tempfile
import unittest
from contextlib import redirect_stderr
from pathlib import Path

import benchmark
from runner.builds import build


class Turns(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.errors = self.enterContext(redirect_stderr(io.StringIO()))

    def bench(self, name, script):
        program = self.folder / name
        program.write_text(f"#!/bin/sh\necho {name} >>{self.folder}/turns\n{script}\n")
        program.chmod(0o755)
        return benchmark.Bench(build(str(program), self.folder), self.folder, self.folder)

    def test_the_builds_alternate_and_the_ratio_is_new_over_old(self):
        rate = """echo '{"figures": {"requests_per_second": %d}}'"""
        benches = [self.bench("old", rate % 100_000), self.bench("new", rate % 200_000)]
        self.assertEqual(benchmark.take_turns("overhead", benches, 2)[0][1:], ["100,000", "200,000", "2.00"])
        self.assertEqual((self.folder / "turns").read_text().split(), ["old", "new", "old", "new"])

    def test_a_correct_client_that_fails_has_no_time(self):
        benches = [self.bench("old", "exit 0"), self.bench("new", "exit 1")]
        self.assertEqual(benchmark.take_turns("redis", benches, 1)[0][2:], ["none", "none"])
        self.assertIn("exited with 1", self.errors.getvalue())

    def test_the_total_memory_includes_every_descendant(self):
        worker = f"""{sys.executable} -c 'import time; block = b"x" * 50_000_000; time.sleep(1.5)'"""
        bench = self.bench("new", f"({worker}; true) & {worker}; wait")
        bench.test("redis", [])
        self.assertGreater(bench.peak_total_bytes, 100_000_000)
        self.assertLess(bench.peak_bytes, 50_000_000)

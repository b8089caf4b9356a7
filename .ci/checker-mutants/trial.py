"""Single tests: what each reaches and costs, and mutants tried with them."""

import functools
import math
import os
import re
import resource
import select
import signal
import subprocess
import sys
import tempfile
from collections import Counter
from dataclasses import dataclass

from listing import Memory, digest, say

ENVIRONMENT = {
    "FENCEPOST_TEST_SCALE": "8",
    "PROPTEST_RNG_SEED": "1",
    "PROPTEST_DISABLE_FAILURE_PERSISTENCE": "1",
    "PROPTEST_MAX_SHRINK_ITERS": "0",
    "RAYON_NUM_THREADS": "2",
    "MALLOC_ARENA_MAX": "2",
}
MEMORY = 3 << 30
ITEM = re.compile(r"^( *)(?:pub\S* )?(?:fn (\w+).*?(?:\{\}|^\1\})|(?:const|static) (\w+):.*?;)$(?!\n\1 )", re.M | re.S)


@dataclass(eq=False)
class Test:
    program: str
    name: str
    version: str  # changes with its text
    timed: bool  # looks at the clock, so that a busy machine can fail it
    cost: float = 0
    reaches: frozenset = frozenset()

    def __str__(self):
        return f"{self.program} {self.name}"


@functools.cache
def items(path):
    found = {}
    for item in ITEM.finditer(path.read_text()):
        found.setdefault(item[2] or item[3], []).append(item[0])
    return found


def text_of(first, name):
    """A test's function and what it names in its own file; the whole file if the function is not found."""
    *modules, function = name.split("::")
    stems = ["/".join(modules[:n]) for n in range(len(modules), 0, -1)]
    path = next((p for stem in stems for end in (".rs", "/mod.rs") if (p := first.parent / (stem + end)).exists()), first)
    if function not in items(path):
        return path.read_text()
    names, text = [function], ""
    for name in names:
        text += "".join(items(path)[name])
        names += sorted(set(re.findall(r"\w+", text)) & items(path).keys() - set(names))
    return text


def run(programs, test, seconds, output=subprocess.DEVNULL, **environment):
    """How one test ended (passed, killed, timeout), and its CPU seconds."""
    executable, folder, _ = programs[test.program]
    command = [executable, "--exact", test.name, "--test-threads=1"]
    child = subprocess.Popen(command, cwd=folder, env=ENVIRONMENT | environment, stdout=output, stderr=output)
    resource.prlimit(child.pid, resource.RLIMIT_CORE, (0, 0))
    resource.prlimit(child.pid, resource.RLIMIT_CPU, (seconds, seconds + 1))
    resource.prlimit(child.pid, resource.RLIMIT_AS, (MEMORY, MEMORY))
    ended = os.pidfd_open(child.pid)
    if not select.select([ended], [], [], 30 * seconds)[0]:  # a deadlock uses no CPU
        os.kill(child.pid, signal.SIGXCPU)
    os.close(ended)
    _, status, used = os.wait4(child.pid, 0)
    child.returncode = os.waitstatus_to_exitcode(status)
    if -child.returncode in (signal.SIGINT, signal.SIGTERM, signal.SIGKILL):
        sys.exit(f"{test} was ended from outside")
    return {0: "passed", -signal.SIGXCPU: "timeout"}.get(child.returncode, "killed"), used.ru_utime + used.ru_stime


def names(executable, *options):
    listed = subprocess.check_output([executable, "--list", *options], text=True)
    return set(re.findall(r"(?m)^(\S+): test$", listed))


def baseline(programs, switches, pool, again):
    """All tests. Those that are new, or have not seen these switches, are run without a mutant, and must pass."""
    tests = []
    for program, (executable, _, first) in sorted(programs.items()):
        for name in sorted(names(executable) - names(executable, "--ignored")):
            text = text_of(first, name)
            tests.append(Test(program, name, digest(program, name, text), "elapsed()" in text))

    def measure(test):
        for _ in range(3 if test.timed else 1):
            with tempfile.NamedTemporaryFile("r") as reached, tempfile.NamedTemporaryFile("r+") as output:
                outcome, cost = run(programs, test, 600, output, REACHED=reached.name)
                if outcome == "passed":
                    known[str(test)] = {"of": [test.version, switches], "cost": max(cost, 0.001), "reaches": reached.read()}
                    return
                output.seek(0)
                said = output.read()
        sys.exit(f"{said}{test} fails without a mutant")

    with Memory("tests") as known:
        new = [test for test in tests if again or known.get(str(test), {}).get("of") != [test.version, switches]]
        say(f"{len(tests)} tests, {len(new)} to be measured")
        list(pool.map(measure, new))
    for test in tests:
        test.cost, test.reaches = known[str(test)]["cost"], frozenset(known[str(test)]["reaches"].split())
    return tests


class Trials:
    """What is known of each mutant: its killer, or the tests that it passed and those that its budget left out."""

    def __init__(self, tests, mutants, without, budget):
        self.tests, self.without, self.budget = tests, without, budget
        self.results, self.killers = Memory("results"), Memory("killers")
        self.kills = Counter((m.file, self.killers.get(m.key)) for m in mutants)
        versions = {test.version for test in tests}
        for number, result in list(self.results.items()):
            if "by" in result and result["by"] not in versions:
                del self.results[number]

    def save(self):
        self.results.save()
        self.killers.save()

    def outcome(self, m):
        if self.without.get(m.number) == "unviable":
            return "unviable"
        return self.results.get(m.number, {}).get("outcome", "not tried")

    def reaching(self, m):
        return [test for test in self.tests if m.number in test.reaches or m.number in self.without]

    def due(self, m):
        """The tests that the mutant has not met yet, the most promising first, and the seconds that there are for them."""
        old = self.results.get(m.number, {})
        passed, budget = set(old.get("passed", [])), self.budget
        tests = [test for test in self.reaching(m) if test.version not in passed]
        if budget <= old.get("budget", 0):
            tests = [test for test in tests if test.version not in old["left"]]
        else:
            budget -= sum(test.cost for test in self.tests if test.version in passed)
        last = self.killers.get(m.key)
        return sorted(tests, key=lambda t: (str(t) != last, t.cost / (1 + 3 * self.kills[m.file, str(t)]))), budget

    def attempt(self, m, programs, slower=1):
        old = self.results.get(m.number, {})
        passed, (tests, budget) = set(old.get("passed", [])), self.due(m)
        for test in tests:
            if test.cost > budget and str(test) != self.killers.get(m.key):
                continue
            for _ in range(3 if test.timed else 1):
                outcome, _ = run(programs, test, math.ceil(0.7 + 5 * slower * test.cost), MUTANT=m.number)
                if outcome != "killed":
                    break
            if outcome != "passed":
                self.results[m.number], self.killers[m.key] = {"outcome": outcome, "by": test.version}, str(test)
                self.kills[m.file, str(test)] += 1
                return
            budget -= test.cost
            passed.add(test.version)
        left = [test.version for test in self.reaching(m) if test.version not in passed]
        budget = max(self.budget, old.get("budget", 0))
        self.results[m.number] = {"outcome": "survived", "passed": sorted(passed), "left": left, "budget": budget}

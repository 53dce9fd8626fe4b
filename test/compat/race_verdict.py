"""Decides whether a program shows a race that Redis does not have, and shrinks it.

1. Either order of concurrent steps is right, however rarely Redis chooses it. So Redis runs the steps one at a time in every allowed
   order, and only an outcome that none of them explains counts as *odd*.
2. The program races on the server under test. If no run is odd, it passes.
3. Redis has odd outcomes too: it can reply before it has sent an invalidation, for example. So the program now runs in pairs, once on
   each server and in random order, which gives both the same load on the machine. The runs of 2 are not counted.

The test is Wald's sequential sign test, on the pairs in which just one run is odd. Its null hypothesis is that this is the run of the
server under test with a probability of at most 2/3, that is, at most twice as often as Redis's. The likelihood ratio against 0.95 is
then a supermartingale, so it ever reaches 10^6 with a probability below 10^-6, whenever the test stops and however the load varies.
That is the rate of false alarms per program. A failure takes at least 40 odd runs, and a server without odd outcomes never fails.
"""

import collections
import contextlib
import random
import time
import traceback
from dataclasses import dataclass, field

from race_program import describe, generate, orders, smaller_programs
from race_runner import CACHED, Deployment, race, serial_outcomes
from support.resp import Closed, ProtocolError

NULL_SHARE, ALTERNATIVE_SHARE = 2 / 3, 0.95
EVIDENCE_TO_FAIL = 1e6
EVIDENCE_TO_SHRINK = 5  # the shrunk program must pass the full test again
EVIDENCE_TO_PASS = 0.01
FIRST_RUNS, FIRST_RUNS_WITH_FAULT = 16, 3
COMMON, COMMON_WITH_FAULT = 100, 10  # the test ends if odd outcomes are rarer than one in this many runs
FAILURES = (AssertionError, OSError, Closed, ProtocolError)


@dataclass
class Comparison:
    pairs: int = 0
    evidence: float = 1
    odd: collections.Counter = field(default_factory=collections.Counter)  # outcomes of the server under test
    odd_on_redis: int = 0

    def add(self, odd_outcome, is_redis_odd):
        self.pairs += 1
        self.odd_on_redis += is_redis_odd
        if odd_outcome:
            self.odd[odd_outcome] += 1
        if odd_outcome and not is_redis_odd:
            self.evidence *= ALTERNATIVE_SHARE / NULL_SHARE
        elif is_redis_odd and not odd_outcome:
            self.evidence *= (1 - ALTERNATIVE_SHARE) / (1 - NULL_SHARE)


def sign_test(run_pair, common, evidence=EVIDENCE_TO_FAIL):
    """Returns the comparison if it reaches that evidence, else None. run_pair() returns the arguments of Comparison.add."""
    comparison = Comparison()
    while comparison.evidence < evidence:
        surplus = max(0, comparison.odd.total() - comparison.odd_on_redis)
        if comparison.evidence < EVIDENCE_TO_PASS or comparison.pairs >= common * (1 + surplus):
            return None
        comparison.add(*run_pair())
    return comparison


class Explanations:
    """The outcomes of a program's allowed orders. Redis runs the next order only while an outcome is unexplained."""

    def __init__(self, redis, program):
        self.untried = (serial_outcomes(redis, program, order) for order in orders(program))
        self.outcomes = set()

    def explain(self, outcome):
        """A cache may always drop a key early."""
        def is_explained_by(outcomes):
            return any(outcome <= other and all(text == CACHED for _, text in other - outcome) for other in outcomes)

        if outcome in self.outcomes or is_explained_by(self.outcomes):
            return True
        for outcomes in self.untried:
            self.outcomes.update(outcomes)
            if is_explained_by(outcomes):
                return True
        return False

    def nearest(self, outcome):
        return min(self.outcomes, key=lambda other: (len(outcome ^ other), sorted(other)))


class Judge:
    """Compares the server `binary` with `redis`. It starts servers when a program needs them, and stops them at the end of a `with`."""

    def __init__(self, binary, redis, shards, backend="io_uring", shrink_seconds=20, common=COMMON):
        self.binary, self.redis, self.shards, self.backend = binary, redis, shards, backend
        self.shrink_seconds, self.common = shrink_seconds, common
        self.deployments = {}
        self.counts = collections.Counter()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop(list(self.deployments))

    def stop(self, names):
        with contextlib.ExitStack() as stack:
            for name in names:
                stack.callback(self.deployments.pop(name).stop)

    def deployment(self, is_tested, fault):
        if (is_tested, fault) not in self.deployments:
            self.deployments[is_tested, fault] = Deployment(self.binary if is_tested else self.redis, self.redis, self.shards,
                                                            self.backend, fault)
        return self.deployments[is_tested, fault]

    def explanations(self, program):
        return Explanations(self.deployment(False, None), program)

    def odd_outcome(self, is_tested, program, explanations):
        self.counts["runs"] += 1
        outcome = race(self.deployment(is_tested, program.fault), program)
        return None if explanations.explain(outcome) else outcome

    def compare(self, program, explanations, common, evidence=EVIDENCE_TO_FAIL):
        def run_pair():
            odd = {is_tested: self.odd_outcome(is_tested, program, explanations) for is_tested in random.sample((True, False), 2)}
            return odd[True], odd[False] is not None
        return sign_test(run_pair, common, evidence)

    def shrink(self, program, common):
        deadline, position, fruitless = time.monotonic() + self.shrink_seconds, 0, 0
        while fruitless < len(candidates := list(smaller_programs(program))) and time.monotonic() < deadline:
            position %= len(candidates)
            if self.compare(candidates[position], self.explanations(candidates[position]), common, EVIDENCE_TO_SHRINK):
                program, fruitless = candidates[position], 0
            else:
                position, fruitless = position + 1, fruitless + 1
        return program

    def judge(self, program):
        runs, common = (FIRST_RUNS_WITH_FAULT, min(self.common, COMMON_WITH_FAULT)) if program.fault else (FIRST_RUNS, self.common)
        explanations = self.explanations(program)
        if not any(self.odd_outcome(True, program, explanations) for _ in range(runs)):
            return None
        self.counts["comparisons"] += 1
        if not (comparison := self.compare(program, explanations, common)):
            return None
        small = self.shrink(program, min(common, 4 * comparison.pairs // comparison.odd.total()))
        small_explanations = self.explanations(small)
        if small is not program and (small_comparison := self.compare(small, small_explanations, common)):
            return report(small, small_comparison, small_explanations)
        return report(program, comparison, explanations)

    def run_seed(self, seed):
        """Returns the report of a failure, or None."""
        program = generate(seed)
        self.counts["programs"] += 1
        try:
            problem = self.judge(program)
            self.stop([name for name in self.deployments if name[1]])
        except FAILURES:
            logs = [server.log(10) for deployment in self.deployments.values() for server in deployment.servers]
            problem = "\n".join([describe(program), traceback.format_exc(), *logs])
            try:
                self.stop(list(self.deployments))
            except AssertionError as cause:
                problem += f"\n  {cause}"
        return problem and f"seed {seed}, {self.shards} shards, {self.backend}\n{problem}"


def report(program, comparison, explanations):
    ((outcome, count),) = comparison.odd.most_common(1)
    seen, right = dict(outcome), dict(explanations.nearest(outcome))
    lines = [describe(program),
             f"  No order of whole steps explains {comparison.odd.total()} of {comparison.pairs} runs; on Redis, {comparison.odd_on_redis}.",
             f"  The client saw this in {count} of them:"]
    for label in sorted(seen.keys() | right.keys()):
        difference = "" if seen.get(label) == right.get(label) else f"    <-- in the nearest order: {right.get(label, 'none')}"
        lines.append(f"    {label}: {seen.get(label, 'none')}{difference}")
    return "\n".join(lines)

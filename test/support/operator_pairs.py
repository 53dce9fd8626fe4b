"""Checks that Basalt without acks is no worse than Redis: both play the same plan of operator_rounds.py, side by side.

    for pair in play_all(map(plan_of, range(100)), Setup(program, checker), logs, 10, peer=Setup(redis, checker, is_basalt=False)): ...

Both have their own sentinels or cluster, with equal timeouts. The timing differs between any two plays, so one play proves little:

* A *pair* is suspect if Basalt is worse in each of PLAYS plays in a row. It is worse if it alone needs an operator or loses old data, or if it
  loses writes or stays down for NOISE_SECONDS longer. Nothing is worse than a Redis that needs an operator or loses old data.
* The two servers differ in speed, so one plan can meet them in different states each time: a partition is long enough for a failover only
  on the one that notices it sooner. Redis therefore plays a suspect plan again with each of the SHIFTS. The pair is *explained* if Redis then
  finishes with as bad a result, and fails otherwise. Basalt's plan is never shifted, so a fault that it has only at one moment still shows.
* A pair fails at once if a Basalt server exits, or a configuration file of Basalt changes.
* A *procedure* fails if Basalt is worse on average, by more than TREND_SECONDS and TREND_ERRORS standard errors.

Averages and tables use only first plays, which are not selected by their outcome.
"""

import collections
import dataclasses
import math
import shutil
import statistics

from support import operator_rounds

PLAYS = 3
SHIFTS = {  # what Redis gets instead: a factor for its timeout, and seconds by which its fault begins later
    "half the timeout": (0.5, 0),
    "the fault 0.3 s later": (1, 0.3),
    "the fault 1 s later": (1, 1),
}
NOISE_SECONDS = 1.5 * operator_rounds.TIMEOUT_MS / 1000  # either may miss one timeout, or one of a replica's calls
TREND_SECONDS, TREND_ERRORS, TREND_PAIRS_MIN = 0.2, 3, 5
MEASURES = {"lost_seconds": "loses writes", "downtime": "stays down"}


class Play(collections.namedtuple("Play", "basalt redis")):
    """The two Results of one plan."""

    @property
    def is_finished(self):
        return not self.basalt.failure and not self.redis.failure

    @property
    def is_broken(self):
        return bool(self.basalt.failure) and not self.basalt.is_stuck

    def excess(self, measure):
        """0 if Redis has lost old data. It has then typically lost everything, and has not waited for the failover that would have kept it."""
        if self.redis.has_wrong_constants:
            return 0
        return getattr(self.basalt, measure) - getattr(self.redis, measure)

    def find_defect(self):
        """In what Basalt is worse, or ""."""
        if self.is_broken:
            return "Basalt has failed"
        if not self.is_finished:
            return "" if self.redis.failure else "only Basalt needs an operator"
        if self.basalt.has_wrong_constants > self.redis.has_wrong_constants:
            return "only Basalt loses old data"
        return next((f"Basalt {verb} for {self.excess(measure):.1f} s longer" for measure, verb in MEASURES.items()
                     if self.excess(measure) > NOISE_SECONDS), "")


@dataclasses.dataclass
class Pair:
    plan: operator_rounds.Plan
    plays: list = dataclasses.field(default_factory=list)
    shifted: dict = dataclasses.field(default_factory=dict)  # name in SHIFTS: Redis's Result

    @property
    def defect(self):
        return self.plays[-1].find_defect()

    @property
    def explanation(self):
        """A shift with which Redis is as bad as Basalt was in every play, or "". A later fault gets no credit for what its delay may add."""
        for name, redis in self.shifted.items():
            net = dataclasses.replace(redis, **{measure: getattr(redis, measure) - SHIFTS[name][1] for measure in MEASURES})
            if not redis.failure and not any(Play(play.basalt, net).find_defect() for play in self.plays):
                return name
        return ""

    @property
    def failure(self):
        return "" if self.explanation else self.defect

    def next_plans(self):
        """What must be played before the pair is decided."""
        plan = dataclasses.replace(self.plan, has_acks=False, repetition=len(self.plays) + len(self.shifted))
        if self.plays and (not self.failure or self.plays[-1].is_broken or len(self.shifted) == len(SHIFTS)):
            return []
        if len(self.plays) < PLAYS:
            return [plan, dataclasses.replace(plan, is_on_peer=True)]
        factor, seconds = list(SHIFTS.values())[len(self.shifted)]
        return [dataclasses.replace(plan, is_on_peer=True, timeout_ms=int(plan.timeout_ms * factor), delay=plan.delay + seconds)]


def find_trend(pairs):
    """In what Basalt is worse on average, or ""."""
    plays = [pair.plays[0] for pair in pairs if pair.plays[0].is_finished]
    for measure, verb in MEASURES.items() if len(plays) >= TREND_PAIRS_MIN else ():
        excesses = [play.excess(measure) for play in plays]
        mean, error = statistics.mean(excesses), statistics.stdev(excesses) / math.sqrt(len(excesses))
        if mean > max(TREND_SECONDS, TREND_ERRORS * error):
            return f"Basalt {verb} for {mean:.2f} s longer on average, with a standard error of {error:.2f} s"
    return ""


def play_all(plans, setup, logs, parallel=2, old_program=None, peer=None):
    """Yields each Pair once it is decided. Keeps the files of the plays in which Basalt is worse, or which either has not finished."""
    plans, due, pairs, halves = iter(plans), collections.deque(), {}, {}

    def rounds():
        while True:
            if not due and (plan := next(plans, None)):
                due.extend(pairs.setdefault(plan.seed, Pair(plan)).next_plans())
            yield due.popleft() if due else None

    for result in operator_rounds.play_all(rounds(), setup, logs, parallel, old_program, peer):
        seed, pair = result.plan.seed, pairs[result.plan.seed]
        if len(pair.plays) == PLAYS:
            pair.shifted[list(SHIFTS)[len(pair.shifted)]] = result
        elif halves.setdefault(seed, result) is result:
            continue
        else:
            pair.plays.append(play := Play(*sorted([halves.pop(seed), result], key=lambda half: half.plan.is_on_peer)))
            for half in () if pair.defect or not play.is_finished else play:
                shutil.rmtree(logs / half.plan.name, ignore_errors=True)
        if further := pair.next_plans():
            due.extend(further)
        else:
            yield pairs.pop(seed)

"""How support/operator_pairs.py tells a real difference to Redis from noise."""

from support.operator_pairs import PLAYS, SHIFTS, Pair, Play, find_trend
from support.operator_rounds import Result, plan_of

PLAN = plan_of(1)
STUCK = {"failure": "not writable", "is_stuck": True}
WORSE = [STUCK, {"has_wrong_constants": True}, {"downtime": 3}, {"lost_seconds": 3}]


def pair(basalt, redis, plays=1):
    return Pair(PLAN, [Play(Result(PLAN, **basalt), Result(PLAN, **redis))] * plays)


def test_the_comparison_with_redis_reports_only_what_exceeds_noise():
    for worse in WORSE:
        assert pair(worse, {}).failure and not any(pair(*sides).failure for sides in [({}, worse), (worse, worse), (worse, STUCK)])
    assert pair({"failure": "has exited"}, STUCK).failure
    slower, faster = pair({"downtime": 1}, {}), pair({}, {"downtime": 1})
    assert not slower.failure and find_trend([slower] * 10) and not find_trend([slower] * 7 + [faster] * 3)


def decide(basalt, shifted_redis):
    """Returns the pair once it needs no further play."""
    suspect = pair(basalt, {}, PLAYS)
    for name in SHIFTS:
        for plan in suspect.next_plans():
            assert plan.is_on_peer and (plan.timeout_ms, plan.delay) != (PLAN.timeout_ms, PLAN.delay)
            suspect.shifted[name] = Result(plan, **shifted_redis.get(name, {}))
    assert not suspect.next_plans()
    return suspect


def test_a_suspect_pair_passes_only_if_redis_is_as_bad_with_another_timing():
    first, *_, last = SHIFTS
    for worse in WORSE:
        assert decide(worse, {}).failure and decide(worse, {first: STUCK}).failure
        assert bool(decide(worse, {first: worse}).failure) == (worse is STUCK)
    assert decide({"downtime": 3}, {last: {"downtime": 3}}).explanation == last
    assert decide({"downtime": 3}, {last: {"downtime": 2}}).failure

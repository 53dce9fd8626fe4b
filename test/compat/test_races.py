"""Random programs whose connections race, compared with Redis: race_verdict.py has the method and its rate of false alarms.

The seeds are fixed, and race_long_run.py draws new ones. With 10^-6 for each program, this sample fails by chance in fewer than one of
5,000 runs, even if every program had odd outcomes on both servers.
"""

import itertools
import random

import pytest
from race_program import (
    FAULT_EVERY,
    Action,
    Fault,
    Kind,
    Program,
    orders,
    possible,
)
from race_verdict import Judge, sign_test

PROGRAMS = FAULT_EVERY * len(Fault) // 2  # so two configurations in a row have each fault once


@pytest.mark.slow
@pytest.mark.parametrize(("shards", "backend", "first_seed"), [
    pytest.param(2, "io_uring", 0, marks=pytest.mark.long_tier("the others have each fault and backend")),
    (16, "io_uring", PROGRAMS), (4, "epoll", 2 * PROGRAMS)])
def test_no_outcome_is_common_that_is_rare_on_redis(live_reference, new_server, shards, backend, first_seed):
    with Judge(new_server(start=False).program, live_reference.program, shards, backend) as judge:
        for seed in range(first_seed, first_seed + PROGRAMS):
            if report := judge.run_seed(seed):
                pytest.fail(report, pytrace=False)


def test_no_client_gets_into_a_pipeline_with_a_function(live_reference, new_server):
    with Judge(new_server(start=False).program, live_reference.program, 2, "io_uring") as judge:
        assert not judge.run_seed(2)


def send(connection, *lines, kind=Kind.REQUEST):
    return Action(kind, connection, tuple((line,) for line in lines))


def program_of(*actions, fault=None):
    return Program(0, ("list1", "list2"), (), possible(actions), fault=fault)


def test_steps_are_ordered_by_replies_and_by_sends_that_nobody_waits_for():
    first, second = send(0, "LPUSH list1 1"), send(1, "LPUSH list1 2")
    blocks = send(2, "BRPOP list2 0", kind=Kind.BLOCK)
    assert list(orders(program_of(first, second))) == [(0, 1), (1, 0)]
    assert list(orders(program_of(first, Action(Kind.AWAIT, 0), second))) == [(0, 2)]
    assert list(orders(program_of(first, blocks, second))) == [(0, 1, 2), (1, 0, 2), (1, 2, 0)]
    assert list(orders(program_of(blocks, Action(Kind.CLOSE, 2), first))) == [(0, 1, 2), (1, 2)]


def test_only_a_prefix_with_the_acknowledged_writes_may_survive(live_reference):
    program = program_of(send(0, "RPUSH list1 1"), send(0, "RPUSH list1 2", "RPUSH list2 3"), fault=Fault.RESTART)
    with Judge(live_reference.program, live_reference.program, 1) as judge:
        explanations = judge.explanations(program)
        explained = [(one, two) for one, two in itertools.product(("[]", "[1]", "[1 2]"), ("[]", "[3]"))
                     if explanations.explain(frozenset({"reply to 0": "1", "list1": one, "list2": two}.items()))]
    assert explained == [("[1]", "[]"), ("[1 2]", "[]"), ("[1 2]", "[3]")]


@pytest.mark.parametrize(("rate", "redis_rate", "fails"), [(0, 0, False), (0.02, 0.01, False), (0.6, 0.3, False), (1, 1, False), (0, 0.5, False),
                                                           (0.1, 0, True), (0.26, 0.006, True), (1, 0.3, True)])
def test_the_sign_test_tells_common_from_rare(rate, redis_rate, fails):
    rng = random.Random(1)
    verdicts = [sign_test(lambda: (rng.random() < rate, rng.random() < redis_rate), common=100) for _ in range(100)]
    failures = sum(verdict is not None for verdict in verdicts)
    assert failures >= 95 if fails else failures == 0

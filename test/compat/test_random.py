"""Sends random commands to Basalt and Redis, compares replies, events and data, and shrinks a mismatch to a short reproducer.

By default the seeds are fixed, so that Redis's results can be recorded. With BASALT_SEED, or BASALT_LONG above 1, they are not.
"""

import pytest

from extension import extension
from random_commands import PATHS, episode
from random_replies import CHUNK_STEPS, run_steps
from script import is_close
from support.resp import quote

EPISODES = 8
EPISODE_COMMANDS = 1000
SHRINK_RUNS_MAX = 400
RECORDED_NUMBERS_MAX = 100  # per episode
REDIS_ARGS = {"hz": 500}  # Redis checks blocking timeouts that often


def same(a, b):
    """Each is a text and a list of (number, tolerance)."""
    return a[0] == b[0] and all(is_close(x, y, limit) for (x, limit), (y, _) in zip(a[1], b[1]))


def describe(result):
    return " ".join([result[0][:900], *(str(number) for number, _ in result[1][:50])])


def first_difference(ours, theirs, steps, resp, module):
    """Returns the number of steps that show a mismatch and its description, or None."""
    for chunk, ((commands, a), (_, b)) in enumerate(zip(run_steps(ours, steps, resp, module), run_steps(theirs, steps, resp, module))):
        for i, (got, right) in enumerate(zip(a, b)):
            if not same(got, right):
                what = quote(commands[i][1]) if i < len(commands) else "events or data"
                return 1 + (chunk + 1) * CHUNK_STEPS, f"{what}\n  Redis:  {describe(right)}\n  Basalt: {describe(got)}"
    return None


def reproducer(ours, theirs, steps, resp, module):
    """Removes the steps that are not needed for a mismatch, and describes the rest. Returns None if there is no mismatch."""
    found = first_difference(ours, theirs, steps, resp, module)
    if not found:
        return None
    steps, runs = steps[:found[0]], 0
    size = len(steps) // 2
    while size > 0:
        begin = 1
        while begin < len(steps) and runs < SHRINK_RUNS_MAX:
            shorter = steps[:begin] + steps[begin + size:]
            runs += 1
            if still := first_difference(ours, theirs, shorter, resp, module):
                steps, found = shorter[:still[0]], still
            else:
                begin += size
        size //= 2
    return "".join(f"  {quote(args)}\n" for step in steps for _, args in step) + f"differs in {found[1]}"


def summary(server, steps, resp, module):
    """All texts, and an even sample of the inexact numbers."""
    results, known = [], extension(module, "RECORDED_DIFFERENCES", {})
    for commands, chunk in run_steps(server, steps, resp, module):
        for i, (_, args) in enumerate(commands if known else ()):
            chunk[i] = known.get((quote(args), chunk[i][0]), chunk[i][0]), chunk[i][1]
        results += chunk
    numbers = [number for _, numbers in results for number in numbers]
    return "\n".join(text for text, _ in results), numbers[::1 + len(numbers) // RECORDED_NUMBERS_MAX]


@pytest.mark.parametrize("peer_module, round_number", [
    pytest.param(module, i, id=f"{module}-{i}" if module else str(i), marks=pytest.mark.long_tier("more seeds") if i >= 2 else ())
    for module in PATHS for i in range(1 if module else 5)])
def test_random_commands_match_redis(random_server, reference, fresh_seed, resp, long, peer_module, round_number):
    how = resp, peer_module
    if fresh_seed is None:
        episodes = [episode(f"{round_number} {resp} {i}", EPISODE_COMMANDS, peer_module) for i in range(EPISODES)]
        theirs = reference(f"{round_number} {resp}", episodes, lambda redis: [summary(redis, steps, *how) for steps in episodes], REDIS_ARGS,
                           same=lambda live, recorded: all(map(same, live, recorded)))
        suspects = [steps for steps, right in zip(episodes, theirs) if not same(summary(random_server, steps, *how), right)]
        if not suspects:
            return
        assert reference.program, f"{len(suspects)} episodes differ from the recording; install {reference.peer} to see where"
    else:
        suspects = (episode(f"{fresh_seed} {round_number} {i}", EPISODE_COMMANDS, peer_module) for i in range(int(EPISODES * long)))
    with reference.new_server(REDIS_ARGS) as redis:
        for steps in suspects:
            if text := reproducer(random_server, redis, steps, *how):
                pytest.fail(text, pytrace=False)
    assert fresh_seed is not None, "an episode differed from Redis once, but not when it was repeated"

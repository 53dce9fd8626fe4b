"""Sends random commands to Basalt and Redis, compares replies, events and data, and shrinks a mismatch to a short reproducer.

By default the seeds are fixed, so that Redis's results can be recorded. With BASALT_SEED, or BASALT_LONG above 1, they are not.
"""

import pytest

from random_commands import episode
from random_replies import CHUNK_STEPS, run_steps
from support.resp import quote

EPISODES = 8
EPISODE_COMMANDS = 1000
SHRINK_RUNS_MAX = 400
REDIS_ARGS = {"hz": 500}  # Redis checks blocking timeouts that often


def first_difference(ours, theirs, steps, resp):
    """Returns the number of steps that show a mismatch and its description, or None."""
    for chunk, ((commands, a), (_, b)) in enumerate(zip(run_steps(ours, steps, resp), run_steps(theirs, steps, resp))):
        for i, (got, right) in enumerate(zip(a, b)):
            if got != right:
                what = quote(commands[i][1]) if i < len(commands) else "events or data"
                return 1 + (chunk + 1) * CHUNK_STEPS, f"{what}\n  Redis:  {right[:900]}\n  Basalt: {got[:900]}"
    return None


def reproducer(ours, theirs, steps, resp):
    """Removes the steps that are not needed for a mismatch, and describes the rest. Returns None if there is no mismatch."""
    found = first_difference(ours, theirs, steps, resp)
    if not found:
        return None
    steps, runs = steps[:found[0]], 0
    size = len(steps) // 2
    while size > 0:
        begin = 1
        while begin < len(steps) and runs < SHRINK_RUNS_MAX:
            shorter = steps[:begin] + steps[begin + size:]
            runs += 1
            if still := first_difference(ours, theirs, shorter, resp):
                steps, found = shorter[:still[0]], still
            else:
                begin += size
        size //= 2
    return "".join(f"  {quote(args)}\n" for step in steps for _, args in step) + f"differs in {found[1]}"


def summary(server, steps, resp):
    return "\n".join(text for _, texts in run_steps(server, steps, resp) for text in texts)


@pytest.mark.parametrize("round_number", range(5))
def test_random_commands_match_redis(random_server, reference, fresh_seed, resp, long, round_number):
    if fresh_seed is None:
        episodes = [episode(f"{round_number} {resp} {i}", EPISODE_COMMANDS) for i in range(EPISODES)]
        theirs = reference(f"{round_number} {resp}", episodes, lambda redis: [summary(redis, steps, resp) for steps in episodes], REDIS_ARGS)
        suspects = [steps for steps, right in zip(episodes, theirs) if summary(random_server, steps, resp) != right]
        if not suspects:
            return
        assert reference.program, f"{len(suspects)} episodes differ from the recording; install Redis 8.8 to see where"
    else:
        suspects = (episode(f"{fresh_seed} {round_number} {i}", EPISODE_COMMANDS) for i in range(int(EPISODES * long)))
    with reference.new_server(REDIS_ARGS) as redis:
        for steps in suspects:
            if text := reproducer(random_server, redis, steps, resp):
                pytest.fail(text, pytrace=False)
    assert fresh_seed is not None, "an episode differed from Redis once, but not when it was repeated"

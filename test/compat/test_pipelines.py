"""Random pipelines that mix data commands with connection state and administration, compared with Redis.

The seeds are fixed, so that Redis's results can be recorded. pipeline_long_run.py draws new ones.

Everything that each connection receives must equal Redis's, including the position of push messages. Afterwards the
replica, or else the reloaded AOF, must have the same data. In a second phase six connections send at once, and all
shards must then agree on the configuration, users and scripts. Short TTLs, eviction, busy scripts and a MULTI that
stays open between pipelines are left out. Add new features to pipeline_templates.txt, and the shrunk pipeline of a
failure to test_pipeline_cases.py.
"""

import pytest

from pipeline_generator import episode
from pipeline_runner import REDIS_ARGS, BasaltRunner, Configuration, RedisRunner, difference, explain
from support.cold import COMPRESS_ALL
from support.flash import SPILL_ALL

EPISODES = 20  # for each configuration
CONCURRENT_SEEDS = 3
# Each shard count runs with and without each option.
CONFIGURATIONS = [
    Configuration(1, "epoll", replica=True, tls=True),
    pytest.param(Configuration(1, "io_uring", aof=True, slow_shard=True), marks=pytest.mark.smoke),
    Configuration(4, "io_uring"),
    pytest.param(Configuration(4, "epoll", aof=True, replica=True, tls=True, slow_shard=True), marks=pytest.mark.smoke),
    pytest.param(Configuration(16, "io_uring", replica=True, slow_shard=True), marks=pytest.mark.smoke),
    Configuration(16, "epoll", aof=True, tls=True),
]


def new_runner(configuration):
    """Two of the configurations have their values on flash. One of those, and another one, compress them."""
    return BasaltRunner(configuration, tier=SPILL_ALL if configuration.aof and configuration.slow_shard else None,
                        args=COMPRESS_ALL if configuration.aof and configuration.tls else None)


def summaries(runner, episodes):
    return ["\n".join(runner.run(pipelines)) for pipelines in episodes]


@pytest.mark.parametrize("configuration", CONFIGURATIONS, ids=str)
def test_random_pipelines_match_redis(reference, configuration, tiered):
    seeds = [f"{configuration} {number}" for number in range(EPISODES)]
    episodes = list(map(episode, seeds))
    expected = reference(str(configuration), episodes, lambda redis: summaries(RedisRunner(redis), episodes), REDIS_ARGS)
    with new_runner(configuration) as basalt:
        for seed, pipelines, right in zip(seeds[:tiered(EPISODES // 4, EPISODES)], episodes, expected):
            lines, problem = basalt.attempt(basalt.run, pipelines)
            if not problem and "\n".join(lines) == right:
                continue
            assert reference.program, f"seed '{seed}': {problem or 'differs from the recording; install Redis 8.8 to see where'}"
            with reference.new_server(REDIS_ARGS) as server:
                redis = RedisRunner(server)
                problem = problem or difference(lines, redis.run(pipelines))
                assert problem, f"seed '{seed}': the recording is out of date; run: {reference.record_command}"
                pytest.fail(explain(basalt, redis, seed, pipelines, problem), pytrace=False)
        basalt.check()


@pytest.mark.axes("configuration")
@pytest.mark.parametrize("configuration", CONFIGURATIONS, ids=str)
def test_concurrent_administration_leaves_all_shards_in_agreement(configuration, seed, tiered):
    with new_runner(configuration) as basalt:
        for number in range(seed, seed + tiered(1, CONCURRENT_SEEDS)):
            _, problem = basalt.attempt(basalt.run_concurrently, number)
            assert not problem, f"seed {number}: {problem}"
        basalt.check()

"""Soak test: compares random pipelines with Redis 8.8 in every configuration, with new seeds.

    python3 test/compat/pipeline_long_run.py --minutes 60
    python3 test/compat/pipeline_long_run.py --seed 4711 --configuration 4-epoll-aof --episodes 1      # repeat a failure

The configurations take turns in random order. Each runs episodes for a few seconds, and every tenth seed also with concurrent
connections. A failure is shrunk and printed with its seed and configuration; the exit status is then 1.
"""

import argparse
import collections
import itertools
import random
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from pipeline_generator import episode  # noqa: E402
from pipeline_runner import CONFIGURATIONS, REDIS_ARGS, BasaltRunner, RedisRunner, compare, explain  # noqa: E402
from support.reference import Reference, find_peer  # noqa: E402

CONCURRENT_EVERY = 10
SKIPPED = 77  # an exit status


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--episodes", type=int, default=sys.maxsize, help="stop after this many")
    parser.add_argument("--failures", type=int, default=1, help="stop after this many")
    parser.add_argument("--slice", type=float, default=5, help="seconds for each configuration in its turn")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 40), help="of the first episode; the others count up")
    parser.add_argument("--configuration", action="append", choices=list(map(str, CONFIGURATIONS)), metavar="NAME")
    return parser.parse_args()


def run_seed(basalt, redis, seed, counts):
    """Returns the report of a failure, or None."""
    pipelines = episode(seed)
    counts.update(episodes=1, pipelines=len(pipelines), commands=sum(len(pipeline.commands) for pipeline in pipelines))
    if problem := compare(basalt, redis, pipelines):
        return explain(basalt, redis, seed, pipelines, problem)
    if seed % CONCURRENT_EVERY == 0:
        count, problem = basalt.attempt(basalt.run_concurrently, seed)
        counts.update({"concurrent pipelines": count or 0})
    return problem and f"seed {seed}, configuration {basalt.configuration}, concurrent connections\n{problem}"


def main():
    options = parse_options()
    program = find_peer("Redis server v=8.8.")
    if not program:
        print("skipped: Redis 8.8 is not installed; see BASALT_PEERS in test/conftest.py")
        return SKIPPED
    configurations = [c for c in CONFIGURATIONS if not options.configuration or str(c) in options.configuration]
    random.Random(options.seed).shuffle(configurations)
    counts, started = collections.Counter(), time.monotonic()

    def may_continue(until):
        return time.monotonic() < until and counts["episodes"] < options.episodes and counts["failures"] < options.failures

    def totals():
        return ", ".join(f"{counts[name]:,} {name}" for name in ("episodes", "pipelines", "commands", "concurrent pipelines", "failures"))

    print(f"first seed {options.seed}", flush=True)
    with Reference(program, False).new_server(REDIS_ARGS) as server:
        redis = RedisRunner(server)
        for configuration in itertools.takewhile(lambda _: may_continue(started + 60 * options.minutes), itertools.cycle(configurations)):
            with BasaltRunner(configuration) as basalt:
                until = time.monotonic() + options.slice
                while may_continue(until):
                    if report := run_seed(basalt, redis, options.seed + counts["episodes"], counts):
                        counts.update(failures=1)
                        print(f"\nFAILED: {report}\n", flush=True)
                basalt.check()
            print(f"{time.monotonic() - started:5.0f} s  {configuration!s:40} {totals()}", flush=True)
    print(f"total: {totals()}")
    return 1 if counts["failures"] else 0


if __name__ == "__main__":
    sys.exit(main())

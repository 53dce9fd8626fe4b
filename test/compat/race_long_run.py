"""Soak test: looks for races that Redis does not have, with new seeds. race_verdict.py describes the method.

    python3 test/compat/race_long_run.py --minutes 60
    python3 test/compat/race_long_run.py --minutes 5 --server build/dev/basalt-server --redis /usr/bin/redis-server --shards 16
    python3 test/compat/race_long_run.py --seed 4711 --shards 2 --backend epoll --programs 1      # repeat a failure

The shard counts and backends take turns. A failure is shrunk and printed with its seed; the exit status is then 1.
With Redis as --server, the run tests the method itself, and must find nothing.
"""

import argparse
import collections
import itertools
import random
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from race_verdict import COMMON, Judge
from support.matrix import BACKENDS
from support.reference import find_peer
from support.server import program_under_test

PROGRAMS_PER_TURN = 100
SKIPPED = 77  # an exit status


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=program_under_test(), help="by default BASALT_SERVER, or the newest build")
    parser.add_argument("--redis", default=find_peer("Redis server v=8.8."), help="a file named redis-server; by default Redis 8.8")
    parser.add_argument("--shards", type=int, nargs="+", default=[2, 16, 64])
    parser.add_argument("--backend", nargs="+", choices=BACKENDS, default=BACKENDS)
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--programs", type=int, default=sys.maxsize, help="stop after this many")
    parser.add_argument("--failures", type=int, default=1, help="stop after this many")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 40), help="of the first program; the others count up")
    parser.add_argument("--step", type=int, default=1, help="between seeds; multiples of 25 have a kill or a copy")
    parser.add_argument("--common", type=int, default=COMMON, metavar="N", help="pursue outcomes that occur at least once in N runs")
    parser.add_argument("--shrink-seconds", type=float, default=60, help="for each failure")
    return parser.parse_args()


def main():
    options = parse_options()
    if not options.redis:
        print("skipped: Redis 8.8 is not installed; see BASALT_PEERS in test/conftest.py")
        return SKIPPED
    counts, started = collections.Counter(), time.monotonic()
    seeds = itertools.count(options.seed, options.step)

    def may_continue(programs=0):
        has_time = time.monotonic() < started + 60 * options.minutes
        return has_time and counts["programs"] + programs < options.programs and counts["failures"] < options.failures

    print(f"first seed {options.seed}", flush=True)
    for backend, shards in itertools.takewhile(lambda _: may_continue(), itertools.cycle(itertools.product(options.backend, options.shards))):
        with Judge(options.server, options.redis, shards, backend, options.shrink_seconds, options.common) as judge:
            while judge.counts["programs"] < PROGRAMS_PER_TURN and may_continue(judge.counts["programs"]):
                seed = next(seeds)
                if report := judge.run_seed(seed):
                    counts.update(failures=1)
                    print(f"\nFAILED after {time.monotonic() - started:.0f} s: {report}\n", flush=True)
        counts.update(judge.counts)
        totals = ", ".join(f"{counts[name]:,} {name}" for name in ("programs", "runs", "comparisons", "failures"))
        print(f"{time.monotonic() - started:5.0f} s  {shards:2} shards, {backend:8}  {totals}", flush=True)
    return 1 if counts["failures"] else 0


if __name__ == "__main__":
    sys.exit(main())

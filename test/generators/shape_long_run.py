"""Soak test: data of random shapes on a flash tier or compressed, under memory pressure, with new seeds. BASALT_SERVER names the server.

    python3 test/generators/shape_long_run.py --minutes 60
    python3 test/generators/shape_long_run.py --seed 4711 --rounds 1                                  # repeat a finding
    python3 test/generators/shape_long_run.py --seed 4711 --rounds 1 --shards 1 --steps fill drain    # narrow it down

The search continues after a finding. Each is printed with its seed and shape; the exit status is then 1.
"""

import argparse
import collections
import dataclasses
import random
import signal
import sys
import time
from pathlib import Path

sys.path[:1] = [str(Path(__file__).resolve().parent.parent)]

from generators.shape_round import Finding, Round  # noqa: E402
from generators.shapes import draw_shape  # noqa: E402


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--rounds", type=int, default=sys.maxsize, help="stop after this many")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 40), help="of the first round; the others count up")
    parser.add_argument("--control", action="store_true", help="replace the file and compression with RAM, which tests the generator itself")
    parser.add_argument("--compression", action=argparse.BooleanOptionalAction, help="in all rounds or in none, whatever their seeds")
    changes = parser.add_argument_group("replace a part of each shape")
    changes.add_argument("--shards", type=int)
    changes.add_argument("--policy")
    changes.add_argument("--steps", nargs="+")
    return parser.parse_args()


def main():
    options = parse_options()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # stops the servers too
    changes = {name: value for name in ("shards", "policy", "steps") if (value := getattr(options, name))}
    seeds, deadline = collections.defaultdict(list), time.monotonic() + 60 * options.minutes
    passed = 0
    for seed in range(options.seed, options.seed + options.rounds):
        if (started := time.monotonic()) > deadline:
            break
        try:
            counts = Round(dataclasses.replace(draw_shape(seed, options.compression), **changes), options.control).run()
            result = ", ".join(f"{count:,} {name}" for name, count in counts.items())
            passed += 1
        except Finding as finding:
            seeds[finding.kind].append(seed)
            result = f"FOUND {finding}"
        print(f"seed {seed}, {time.monotonic() - started:.1f} s: {result}", flush=True)
    for kind, found in sorted(seeds.items()):
        print(f"{kind}: seeds {' '.join(map(str, found))}")
    print(f"total: {passed} rounds without a finding, {sum(map(len, seeds.values()))} with one" + "; repeat one with --rounds 1 --seed SEED" * bool(seeds))
    return 1 if seeds else 0


if __name__ == "__main__":
    sys.exit(main())

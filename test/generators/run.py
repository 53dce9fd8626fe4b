"""Searches for failures of one property, with new seeds.

    python3 test/generators/run.py round-trip --minutes 60
    python3 test/generators/run.py non-interference --server build/dev/basalt-server
    python3 test/generators/run.py amplification --server build/counting/basalt-server
    python3 test/generators/run.py recount --minutes 60
    python3 test/generators/run.py round-trip --seed 4711 --episodes 1          # repeat a finding

The search continues after a finding. The first of each kind is shrunk and printed with its seed; the exit status is then 1.
"""

import argparse
import fnmatch
import random
import sys
import time
from pathlib import Path

TEST = Path(__file__).resolve().parent.parent
sys.path[:1] = [str(TEST), str(TEST / "compat")]

from generators.amplification import Amplification  # noqa: E402
from generators.examples import Knowledge  # noqa: E402
from generators.non_interference import NonInterference  # noqa: E402
from generators.recount import Recount  # noqa: E402
from generators.round_trip import RoundTrip  # noqa: E402
from generators.search import search  # noqa: E402
from generators.session import Lab  # noqa: E402

CHECKS = {"round-trip": RoundTrip, "non-interference": NonInterference, "amplification": Amplification, "recount": Recount}


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("check", choices=CHECKS)
    parser.add_argument("--server", help="the binary; by default BASALT_SERVER, else the release build, else dev")
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--episodes", type=int, default=1 << 40, help="stop after this many")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 40), help="of the first episode; the others count up")
    parser.add_argument("--focus", default="*", metavar="PATTERN", help="skip the seeds that concentrate on other commands, such as 'json.*'")
    parser.add_argument("--patience", type=float, default=10, metavar="SECONDS", help="abandon an episode if a reply takes longer")
    return parser.parse_args()


def main():
    options, started, found = parse_options(), time.monotonic(), 0
    print(f"{options.check}: first seed {options.seed}", flush=True)
    with Lab(options.server, options.patience) as lab:
        check = CHECKS[options.check](lab, Knowledge(lab))
        if not fnmatch.filter((command.name for command in check.focuses), options.focus):
            sys.exit(f"this check has no command that matches {options.focus}")
        seeds = (seed for seed in range(options.seed, options.seed + options.episodes) if fnmatch.fnmatch(check.focus_of(seed).name, options.focus))
        for found, finding in enumerate(search(check, seeds, 60 * options.minutes), 1):
            print(f"\nFOUND after {time.monotonic() - started:.0f} s, {finding}\n", flush=True)
    for line in check.summary:
        print(line)
    for reason, unjudged in check.unjudged.items():
        print(f"{len(unjudged)} episodes were {reason}; seeds", *sorted(unjudged)[:10])
    print(f"{time.monotonic() - started:.0f} s: {found} findings, " + ", ".join(f"{count:,} {name}" for name, count in check.counts.items() if count))
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())

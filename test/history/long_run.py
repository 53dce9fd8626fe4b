"""Soak test: runs all workloads against servers with 1 to 8 shards.

    python3 test/history/long_run.py --minutes 60
    BASALT_SERVER=build/tsan/basalt-server python3 test/history/long_run.py --minutes 10

Each workload runs for a few seconds per server, in rotation. Every second round enables the AOF. In two rounds of
three, administrative commands run beside the workloads, with saves and rewrites among them. The first anomaly, error
or sanitizer report prints the seed and exits with status 1.
"""

import argparse
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from support.history import build  # noqa: E402
from support.server import Server  # noqa: E402

ARGS = {"enable-debug-command": "yes"}
AOF_ARGS = {**ARGS, "appendonly": "yes", "appendfsync": "everysec"}


def all_loads(program):
    usage = subprocess.run([program], capture_output=True, text=True, check=False).stderr
    return [line.split()[0] for line in usage.splitlines()[1:]]


def run_loads(program, server, loads, options, seed, deadline):
    """Returns False after printing a failure."""
    noise = ["--noise"] if (seed - options.seed) % 3 != 2 else []
    setting = f"{server.shards} shards, {server.backend}, {'logged' if 'appendonly' in server.args else 'memory'}{', noise' if noise else ''}"
    for load in loads:
        if time.monotonic() >= deadline:
            return True
        done = subprocess.run([program, "--port", str(server.port), "--load", load, "--seconds", str(options.slice), "--seed", str(seed),
                               "--threads", str(options.threads), *noise], capture_output=True, text=True, check=False)
        print(f"{setting}: {done.stdout.strip()}", flush=True)
        if done.returncode != 0 or not server.is_alive() or server.error_reports():
            print(done.stderr, server.log(), server.error_reports(), sep="\n")
            return False
    return True


def run(options, data_dir):
    program = build(Path(data_dir))
    loads = options.loads or all_loads(program)
    deadline = time.monotonic() + options.minutes * 60
    seed = options.seed
    while time.monotonic() < deadline:
        for shards in options.shards:
            if time.monotonic() >= deadline:
                break
            has_aof = (seed - options.seed) % 2 == 1
            with Server(shards=shards, backend=("io_uring", "epoll")[(shards + (seed - options.seed) // 2) % 2],
                        args=AOF_ARGS if has_aof else ARGS) as server:
                if not run_loads(program, server, loads, options, seed, deadline):
                    return 1
        seed += 1
    print("no anomaly")
    return 0


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--shards", type=int, nargs="+", default=range(1, 9))
    parser.add_argument("--loads", nargs="+", help="names; all by default")
    parser.add_argument("--slice", type=float, default=4, help="seconds per workload run")
    parser.add_argument("--threads", type=int, default=8)
    parser.add_argument("--seed", type=int, default=1)
    with tempfile.TemporaryDirectory(prefix="basalt-history-") as data_dir:
        return run(parser.parse_args(), data_dir)


if __name__ == "__main__":
    sys.exit(main())

#!/usr/bin/python3
"""Counts the acknowledged writes that are lost when an endless script makes Sentinel promote a replica.

    bench/replication/script_failover.py --server 'Redis 8.8=/path/to/redis-server' --server basalt

The last server is the primary, and each server is the replica in turn. Eight clients each increment their own key every 5 ms.
The window is the time from the sending of the first lost write to that of the last. The table has the worst of the runs."""

import contextlib
import io
import pathlib
import sys
import threading
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "bench"), str(ROOT / "test")]

from lib import launch, report  # noqa: E402
from lib.resp import Client  # noqa: E402
from support.sentinel import Deployment  # noqa: E402

SCRIPT = "redis.call('incr', KEYS[1]) while true do end"
CLIENTS, PERIOD_S = 8, 0.005


def increment(port, key, times):
    """Appends the time at which each acknowledged write was sent, until an error or the end of the connection."""
    with contextlib.suppress(OSError, Client.Error), Client(port, timeout=600) as client:
        while True:
            sent = time.monotonic()
            client.call("INCR", key)
            times.append(sent)
            time.sleep(PERIOD_S)


def run(primary, replica, shards, turn):
    """Returns the acknowledged writes, the lost ones, and their window in ms."""
    replies = {f"key{turn}:{i}": [] for i in range(CLIENTS)}
    with contextlib.ExitStack() as stack:
        stack.enter_context(contextlib.redirect_stdout(io.StringIO()))  # the nodes' logs
        stack.callback((site := Deployment()).stop)
        old = site.add_data(f"shards {shards}", "min-replicas-to-write 1", "busy-reply-threshold 1000", program=primary.path)
        new = site.add_data(program=replica.path)
        site.add_sentinel(quorum=1)
        site.wait_for_discovery()
        threads = [threading.Thread(target=increment, args=(old.port, *item)) for item in replies.items()]
        for thread in threads:
            thread.start()
        time.sleep(0.5)
        old.client().send("EVAL", SCRIPT, 1, f"script{turn}")
        site.detect_quickly()
        site.wait_for_primary(new)
        old.kill()
        for thread in threads:
            thread.join()
        lost = [at for key, times in replies.items() for at in times[int(new("GET", key) or 0):]]
    return sum(map(len, replies.values())), len(lost), 1000 * (max(lost) - min(lost)) if lost else 0


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--shards", default="1,4,16")
    parser.add_argument("--runs", type=int, default=3)
    options = parser.parse_args()
    programs, rows = launch.parse(options.server), []
    primary = list(programs.values())[-1]
    for name, replica in programs.items():
        for shards in options.shards.split(","):
            acknowledged, lost, window = zip(*(run(primary, replica, shards, turn) for turn in range(options.runs)))
            rows.append([name, shards, min(acknowledged), max(lost), f"{max(window):.1f}"])
            print(*rows[-1], file=sys.stderr)
    report.publish_table("script_failover", ["replica", "shards", "acknowledged", "lost", "window, ms"], rows, programs, options)


if __name__ == "__main__":
    main()

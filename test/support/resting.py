"""Tells when the shards of a server have stopped ticking."""

from pathlib import Path

from support.wait import wait_until


def count_sleeps(server):
    """How often each shard's thread has gone to sleep. Asking the server would wake it."""
    counts = {}
    for thread in Path(f"/proc/{server.process.pid}/task").iterdir():
        try:
            status = dict(line.split(":", 1) for line in (thread / "status").read_text().splitlines())
        except OSError:  # a helper thread has ended
            continue
        if (name := status["Name"].strip()).startswith("shard-"):
            counts[int(name[6:])] = int(status["voluntary_ctxt_switches"])
    return counts


def wait_for_rest(*servers, awake=(), hz=100):
    """Waits until no other shard wakes during more than a second of shard 0's ticks, except one of each server in `awake`."""
    since = {server: count_sleeps(server) for server in servers}

    def have_rested():
        for server, before in list(since.items()):
            now = count_sleeps(server)
            if sum(now[shard] != before[shard] for shard in now if shard != 0) > (server in awake):
                since[server] = now
            elif now[0] - before[0] > 1.3 * hz:
                del since[server]
        return not since
    wait_until(have_rested)

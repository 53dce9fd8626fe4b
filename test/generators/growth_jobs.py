"""The background jobs of growth.py. Each takes a Meter, prepares its server, and returns the function to be measured.

They take a minute, so pytest runs them only if this file is named."""

import random
import urllib.request

import pytest

from generators import growth
from generators.session import Lab
from support.resp import encode
from support.server import free_port
from support.wait import let_time_pass, wait_until

KEYS, VALUE_BYTES = 30_000, 1000
AOF = {"appendonly": "yes", "auto-aof-rewrite-percentage": 0}
CACHE = {"maxmemory": "1gb", "maxmemory-policy": "allkeys-lru"}
UNCOMPRESSED = {"rdbcompression": "no"}  # or the work of compression would hide all other work


def fill(meter, command="SET", *words, after=(), count=KEYS):
    value = random.Random(1).randbytes(VALUE_BYTES)
    meter.session.send_unread(b"".join(encode(command, f"key{n}", *words, value, *after) for n in range(count)))


def wait_for(meter, section, field, is_done):
    """Polls rarely, because INFO counts as work too."""
    wait_until(lambda: let_time_pass(0.1, "the job runs") or is_done(meter.field(section, field)))


def command_and_wait(meter, command, section, field, is_done="0".__eq__):
    return lambda: (meter.server.do(command), wait_for(meter, section, field, is_done))


def attach_replica(meter):
    replica = meter.lab.start(meter.shards, {"maxmemory": 0})

    def run():
        replica.do(f"REPLICAOF 127.0.0.1 {meter.server.port}")
        wait_until(lambda: b"master_link_status:up" in replica.admin("INFO", "replication"))

    return run


def lone_writes(meter):
    def run():
        for n in range(100):
            meter.session.send_unread(encode("SET", f"key{n}", "value"))
            let_time_pass(0.01, "each write is alone")

    run()
    return run


def idle(meter):
    fill(meter, after=("EX", 100_000), count=1000)
    for _ in range(100):
        meter.server.client()("PING")
    let_time_pass(3, "the shards finish what the requests have left")
    return lambda: let_time_pass(1, "the period that is measured")


def replicated_writes(meter):
    attach_replica(meter)()
    return lone_writes(meter)


def expiry(meter):
    fill(meter, after=("EX", 10))
    return lambda: (meter.server.set_clock(meter.server.now_seconds + 100), wait_for(meter, "stats", "expired_keys", str(KEYS).__eq__))


def reclaim(meter):
    fill(meter)
    limit = int(meter.field("memory", "used_memory")) - KEYS * VALUE_BYTES // 2
    return command_and_wait(meter, f"CONFIG SET maxmemory {limit}", "memory", "used_memory", lambda used: int(used) < 1.02 * limit)


def after_fill(*arguments):
    return lambda meter: fill(meter) or command_and_wait(meter, *arguments)


def full_sync(meter):
    fill(meter)
    return attach_replica(meter)


def defragmentation(meter):
    fill(meter)
    meter.session.send_unread(b"".join(encode("DEL", f"key{n}") for n in range(KEYS) if n % 4))
    start = command_and_wait(meter, "CONFIG SET activedefrag yes active-defrag-ignore-bytes 8mb", "stats", "active_defrag_hits", "0".__ne__)
    return lambda: (start(), wait_for(meter, "memory", "active_defrag_running", "0".__eq__))


def indexing(meter):
    fill(meter, "HSET", "n", 1, "data")
    return lambda: (meter.server.do("FT.CREATE i SCHEMA n NUMERIC"),
                    wait_until(lambda: let_time_pass(0.1, "the job runs") or meter.server.do("FT.SEARCH i * LIMIT 0 0")[0][0] == KEYS))


def scrape(meter):
    return lambda: urllib.request.urlopen(f"http://127.0.0.1:{meter.server.args['metrics-port']}/metrics").read()


def scripts(meter):
    return lambda: meter.session.send_unread(b"".join(encode("EVAL", f"return {n % 400}", 1, f"key{n}") for n in range(KEYS)))


# name: (the job, a function from a new directory to the server's settings)
JOBS = {
    "idle": (idle, lambda _: CACHE),
    "idle-aof": (idle, lambda _: AOF | CACHE),
    "aof-writes": (lone_writes, lambda _: AOF),
    "replicated-writes": (replicated_writes, lambda _: {}),
    "expiry": (expiry, lambda _: {}),
    "eviction": (reclaim, lambda _: {"maxmemory-policy": "allkeys-lru"}),
    "spilling": (reclaim, lambda directory: {"maxmemory": "1gb", "flash-dir": directory, "flash-size": "256mb"}),
    "lazy-freeing": (after_fill("FLUSHALL ASYNC", "memory", "lazyfree_pending_objects"), lambda _: {}),
    "snapshot": (after_fill("BGSAVE", "persistence", "rdb_bgsave_in_progress"), lambda _: UNCOMPRESSED),
    "compressed-snapshot": (after_fill("BGSAVE", "persistence", "rdb_bgsave_in_progress"), lambda _: {}),
    "aof-rewrite": (after_fill("BGREWRITEAOF", "persistence", "aof_rewrite_in_progress"), lambda _: AOF | UNCOMPRESSED),
    "loading": (after_fill("DEBUG RELOAD", "persistence", "loading"), lambda _: UNCOMPRESSED),
    "full-sync": (full_sync, lambda _: UNCOMPRESSED),
    "defragmentation": (defragmentation, lambda _: {"activedefrag": "no"}),
    "indexing": (indexing, lambda _: {}),
    "metrics": (scrape, lambda _: {"metrics-port": free_port()}),
    "compiling": (scripts, lambda _: {}),
}


@pytest.fixture
def lab():
    with Lab(None, seconds_max=60) as own:
        yield own


@pytest.mark.parametrize("name", JOBS)
def test_growth_of_a_job_with_the_shards(lab, tmp_path_factory, name):
    job, settings = JOBS[name]

    def measure(shards):
        lab.stop_servers()
        meter = growth.Meter(lab, shards, settings(tmp_path_factory.mktemp("job")))
        return meter.job_cost(job(meter))

    assert not growth.compare(f"job:{name}", measure, growth.JOB_BOUND, growth.JOB_TRIES)

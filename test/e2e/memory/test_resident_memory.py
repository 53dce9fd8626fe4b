"""Resident memory follows used_memory: under maxmemory, after deletions, and with activedefrag.

The cases come from production reports, scaled down. Redis 8.8.0 stays within 1.12 of maxmemory, returns deleted data to
the operating system, and compacts sparse data to about 1.1 times its size. The bounds are on the growth of allocator_resident,
the pages that the heaps have not returned. heap_test.c checks that they really return them."""

from pathlib import Path

import pytest

from support.preload import build_library
from support.resp import Error, info_dict
from support.wait import wait_for_info, wait_until

MB = 1 << 20
EAGER_DEFRAG = ("activedefrag", "yes", "active-defrag-ignore-bytes", 1, "active-defrag-threshold-lower", 3,
                "active-defrag-cycle-min", 50, "active-defrag-cycle-max", 50)


class Node:
    """A fresh server, and its memory relative to when it was idle."""

    def __init__(self, new_server, shards, **args):
        args = {name.replace("_", "-"): value for name, value in args.items()}
        self.server = server = new_server(shards=shards, args={"enable-debug-command": "yes", **args})
        self.client = server.client()
        if info_dict(self.client("INFO", "memory"))["mem_allocator"] == "libc":
            pytest.skip("sanitizers have their own allocator")
        self.slack = MB + server.shards * MB // 4  # buffers, and the first slabs of each size
        self.idle = {name: self.info(name) for name in ("used_memory", "allocator_resident")}

    def info(self, name):
        return int(info_dict(self.client("INFO", "memory", "stats"))[name])

    def growth(self, name="allocator_resident"):
        return self.info(name) - self.idle[name]

    def run(self, commands):
        commands = list(commands)
        for at in range(0, len(commands), 100):
            assert not [reply for reply in self.client.pipeline(*commands[at:at + 100]) if isinstance(reply, Error)]

    def fill(self, count, size, prefix="k"):
        value = b"v" * size
        self.run(("SET", f"{prefix}{i}", value) for i in range(count))

    def populate(self, count, size):
        assert self.client("DEBUG", "POPULATE", count, "k", size) == "OK"

    def wait_for_rss(self, limit):
        wait_until(lambda: self.growth() <= limit + self.slack)


@pytest.fixture(params=[1, 4, 16])
def shards(request):
    return request.param


@pytest.fixture
def start(new_server, shards):
    return lambda **args: Node(new_server, shards, **args)


WRITES = {
    "visiting": lambda key, value: ("SET", key, value),
    "lent keys": lambda key, value: ("EVAL", "return redis.call('SET', KEYS[1], ARGV[1])", 2, key, "b", value),
    "global transaction": lambda key, value: ("EVAL", "return redis.call('SET', ARGV[1], ARGV[2])", 0, key, value),
}


def test_writers_that_take_turns_stay_within_maxmemory(start):
    node = start(maxmemory=20 * MB, maxmemory_policy="allkeys-lru")
    for turn, client in enumerate([node.server.client() for _ in range(4)]):
        for i in range(1500):
            assert client("SET", f"{turn}:{i}", b"v" * 16384) == "OK"
        assert node.growth() <= 1.12 * 20 * MB + node.slack


@pytest.mark.axes("kind")
@pytest.mark.parametrize("kind", WRITES)
def test_a_write_reuses_the_free_blocks_of_the_owner(new_server, kind):
    node = Node(new_server, 4)
    node.fill(1200, 3000, "{a}")
    for client in [node.server.client() for _ in range(4)]:
        node.client("DEL", *(f"{{a}}{i}" for i in range(0, 1200, 2)))
        assert node.info("allocator_frag_bytes") > MB
        for i in range(0, 1200, 2):
            assert not isinstance(client(*WRITES[kind](f"{{a}}{i}", b"v" * 3000)), Error)
        assert node.info("allocator_frag_bytes") < MB / 2


def test_deleted_data_returns_to_the_operating_system(start):
    """Flushed, deleted and lazily freed data, and the buffers that it passed through."""
    node = start()
    node.fill(300, 65536)
    node.run(("GET", f"k{i}") for i in range(300))
    node.client("SELECT", 1)
    node.fill(5000, 3000)
    node.run(("RPUSH", "list", b"v" * 5000) for _ in range(3000))
    assert node.growth() > 45 * MB
    node.client("DEL", "list", *(f"k{i}" for i in range(5000)))
    node.client("FLUSHALL", "ASYNC")
    node.wait_for_rss(0)


@pytest.mark.fails_with_many_shards("the fixed memory of the shards exceeds the test's bound")
@pytest.mark.axes("kind")
@pytest.mark.parametrize("kind", ["EVAL", "FCALL"])
def test_script_garbage_returns_to_the_operating_system(start, kind):
    """Redis has one interpreter. Here each shard would keep the arguments, replies and garbage of its last script."""
    node = start()
    body = "redis.call('SET', KEYS[1], ARGV[1]) return #redis.call('GETDEL', KEYS[1])"
    node.client("FUNCTION", "LOAD", f"#!lua name=lib\nredis.register_function('f', function(KEYS, ARGV) {body} end)")
    for key in "abcd":
        assert node.client(kind, body if kind == "EVAL" else "f", 1, key, bytes(4 * MB)) == 4 * MB
    wait_until(lambda: node.info("allocator_allocated") < 2 * MB)
    node.wait_for_rss(MB)


def test_shards_do_not_set_up_the_c_allocator_together(start, tmp_path, monkeypatch):
    """Every shard calls malloc_trim for MEMORY PURGE. That is only safe once an earlier call has returned."""
    start()  # skips under sanitizers, which must be loaded first
    monkeypatch.setenv("LD_PRELOAD", str(build_library(Path(__file__).with_name("first_trim.c"), tmp_path)))
    assert start().client("MEMORY", "PURGE") == "OK"


def test_activedefrag_compacts_sparse_strings(start):
    node = start()
    node.populate(30000, 3000)
    node.client("DEL", *(f"k:{i}" for i in range(30000) if i % 10))
    node.client("MEMORY", "PURGE")
    live = 3000 * 3000
    assert 3 * live < node.growth() < 4.2 * live + node.slack
    node.client("CONFIG", "SET", *EAGER_DEFRAG)
    wait_until(lambda: node.info("allocator_frag_bytes") < live / 20)
    node.client("MEMORY", "PURGE")
    node.wait_for_rss(1.1 * live)


def test_activedefrag_runs_during_a_snapshot(start):
    """Redis pauses it while it has a child process. A cache that saves often would then outgrow maxmemory."""
    node = start(rdb_key_save_delay=100_000_000)  # each shard stops after its first keys
    node.populate(30000, 500)
    node.client("DEL", *(f"k:{i}" for i in range(0, 30000, 2)))
    digest = node.client("DEBUG", "DIGEST")
    node.client("BGSAVE")
    before = node.info("allocator_frag_bytes")
    node.client("CONFIG", "SET", *EAGER_DEFRAG)
    wait_until(lambda: node.info("allocator_frag_bytes") < before / 2)
    assert info_dict(node.client("INFO", "persistence"))["rdb_bgsave_in_progress"] == "1"
    node.client("CONFIG", "SET", "rdb-key-save-delay", 0)
    wait_for_info(node.client, "persistence", "rdb_bgsave_in_progress", 0)
    node.server.kill()
    assert node.server.start().client()("DEBUG", "DIGEST") == digest


def test_activedefrag_keeps_maxmemory_below_its_thresholds(new_server):
    node = Node(new_server, 4, maxmemory=20 * MB, maxmemory_policy="allkeys-random", activedefrag="yes")
    node.populate(40000, 480)
    node.fill(2000, 10000)
    node.wait_for_rss(1.08 * 20 * MB)


def test_activedefrag_compacts_large_values_of_all_types(new_server):
    node = Node(new_server, 4, slowlog_log_slower_than=-1)  # on a busy machine its entries, which cannot move, would pin slabs
    node.client("CONFIG", "SET", "list-max-listpack-size", 2, "stream-node-max-entries", 2)
    script = """for i = 1, 3000 do for _, tag in ipairs({'{a}keep', '{a}drop'}) do
        local v = i .. string.rep('v', 300)
        redis.call('HSET', tag .. 'h', i, v) redis.call('SADD', tag .. 's', v) redis.call('ZADD', tag .. 'z', i, v)
        redis.call('RPUSH', tag .. 'l', v) redis.call('XADD', tag .. 'x', i, 'f', v)
    end end"""
    assert node.client("EVAL", script, 0) is None
    node.client("DEL", *(f"{{a}}drop{kind}" for kind in "hszlx"))
    wait_for_info(node.client, "memory", "lazyfree_pending_objects", 0)
    digest = node.client("DEBUG", "DIGEST")
    assert node.info("allocator_frag_bytes") > 4 * MB
    node.client("CONFIG", "SET", *EAGER_DEFRAG)
    wait_until(lambda: node.info("allocator_frag_bytes") < MB / 2)
    assert node.client("DEBUG", "DIGEST") == digest
    assert node.info("active_defrag_key_hits") >= 5


def test_used_memory_matches_the_payload_and_rss_for_every_size(start):
    node = start()
    for size in (257, 1000, 4097, 17000, 65536, 131073, MB + 1, 33 * MB):
        count = max(1, min(16 * MB // size, 20000))
        node.populate(count, size)
        node.client("MEMORY", "PURGE")
        assert count * size <= node.info("used_memory_dataset") <= count * (1.04 * size + 32)
        assert node.growth() == pytest.approx(node.growth("used_memory"), abs=0.025 * count * size + node.slack)
        node.client("FLUSHALL")
        wait_for_info(node.client, "memory", "lazyfree_pending_bytes", 0)


def test_a_flushed_value_is_pending_until_all_of_it_is_freed(new_server):
    """FLUSHALL SYNC frees only the beginning before it replies."""
    client = new_server(shards=1).client()
    client("ZADD", "large", *(word for i in range(60000) for word in (i, f"{i:0300}")))
    info = info_dict(client.pipeline("MULTI", "FLUSHALL SYNC", "INFO memory", "EXEC")[-1][1])
    assert int(info["lazyfree_pending_bytes"]) > MB and int(info["lazyfree_pending_objects"]) == 1
    wait_for_info(client, "memory", "lazyfree_pending_objects", 0)


def test_flushed_data_counts_until_it_is_freed_but_causes_no_oom(start):
    node = start()
    node.populate(60000, 200)
    replies = node.client.pipeline(("MULTI",), ("FLUSHALL", "ASYNC"), ("INFO", "memory"), ("EXEC",))
    info = info_dict(replies[-1][1])
    assert int(info["used_memory"]) > int(info["lazyfree_pending_bytes"]) > 12e6
    wait_for_info(node.client, "memory", "lazyfree_pending_bytes", 0)
    node.populate(60000, 200)
    node.client("CONFIG", "SET", "maxmemory", node.idle["used_memory"] + 2 * MB)
    assert node.client("SET", "a", 1).code == "OOM"
    assert node.client("FLUSHALL", "ASYNC") == "OK"
    assert node.client("SET", "a", 1) == "OK"


def test_the_replication_backlog_counts(start):
    node = start(repl_backlog_size=4 * MB, repl_diskless_sync_delay=0)
    node.server.client().send("PSYNC", "?", -1)
    wait_until(lambda: "online" in info_dict(node.client("INFO", "replication")).get("slave0", ""))
    node.run([("SET", "k", b"v" * 10000)] * 500)
    wait_until(lambda: node.growth("used_memory") - node.info("mem_clients_normal") > 3.9 * MB)

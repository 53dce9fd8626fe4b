"""Writes while the disk accepts nothing of a snapshot (docs/guides/PERSISTENCE.md).

Redis 8.8.0 never makes them wait, and needs memory only for the pages that change. Basalt makes them wait where Redis
would run out of memory.
"""

import os
import random
import subprocess

import pytest

from support.no_reply import has_no_reply, send_and_confirm
from support.failpoints import failpoint_program
from support.mounts import mounted
from support.replication import DEBUG, RawReplica, info
from support.resp import Error, encode
from support.wait import wait_until

pytestmark = [pytest.mark.not_with("flash", reason="expects overwritten values to fill a snapshot's buffer, which keeps only stubs"),
              pytest.mark.not_with("compress", reason="measures the memory of values")]

MB = 1 << 20
BYTES = 100_000
SHARDS = pytest.mark.parametrize("shards", [1, 4, 16])
PROGRESS = {"BGSAVE": "rdb_bgsave_in_progress", "BGREWRITEAOF": "aof_rewrite_in_progress", "PSYNC": "rdb_bgsave_in_progress"}
FILL = """
local text = string.rep('v', 200)
for i = 1, 240 do
    redis.call('HSET', KEYS[1], i, text)
    redis.call('RPUSH', KEYS[2], text)
    redis.call('SADD', KEYS[3], text .. i)
    redis.call('ZADD', KEYS[4], i, text .. i)
    redis.call('XADD', KEYS[5], i, 'f', text)
end
redis.call('SETRANGE', KEYS[6], 99000, 'x')"""
TYPES = ("hash", "list", "set", "zset", "stream", "string")
SMALL_WRITES = {
    "hash": ["HSET {} 7 new", "HDEL {} 7"],
    "list": ["LPUSH {} new", "RPOP {}"],
    "set": ["SADD {} new"],
    "zset": ["ZADD {} 7 new"],
    "stream": ["XADD {} * f v"],
    "string": ["APPEND {} new", "SETRANGE {} 5000 new", "SETBIT {} 77 1", "EVAL \"redis.call('SETRANGE', KEYS[1], 9, 'x')\" 1 {}"],
}


class Held:
    """A server whose snapshot cannot write. Its keys have few hash tags, so that the scans do not reach most of them."""

    def __init__(self, new_server, shards, kind="BGSAVE", start=True, **args):
        args = {name.replace("_", "-"): value for name, value in args.items()}
        args |= {"rdbcompression": "no", "appendonly": "yes" if kind == "BGREWRITEAOF" else "no", "auto-aof-rewrite-percentage": 0}
        self.server = new_server(program=failpoint_program(), shards=shards, args=DEBUG | args, start=start)
        self.kind, self.point = kind, "base_write" if kind == "BGREWRITEAOF" else "snapshot_write"
        self.client = self.server.client() if start else None

    def fill(self, count):
        keys = [f"{{{i % 2}}}{i}" for i in range(count)]
        self.run([("SETRANGE", key, BYTES, key) for key in keys])
        return keys

    def run(self, commands):
        for at in range(0, len(commands), 100):
            assert not [reply for reply in self.client.pipeline(*commands[at:at + 100]) if isinstance(reply, Error)]

    def begin(self):
        self.digest = self.client("DEBUG", "DIGEST")
        self.client("DEBUG", "FAILPOINT", self.point, "hang")
        writes = self.count_disk_writes()
        if self.kind == "PSYNC":
            self.replica = RawReplica(self.server, wait=False)
        else:
            self.client(self.kind)
        wait_until(lambda: self.count_disk_writes() > writes)

    def count_disk_writes(self):
        return dict(self.client("DEBUG", "FAILPOINT"))[self.point.encode()]

    def number(self, field):
        return int(info(self.client, field))

    def release(self):
        self.client("DEBUG", "FAILPOINT", self.point, "off")

    def check_image(self):
        """The file holds the data of the snapshot point. An AOF also holds the later writes."""
        self.release()
        if self.kind == "PSYNC":
            self.replica.read_reply()
            (self.server.data_dir / "dump.rdb").write_bytes(self.replica.rdb)
        wait_until(lambda: self.number(PROGRESS[self.kind]) == 0)
        assert self.number("current_cow_size") == self.number("current_cow_peak") == 0
        wanted = self.client("DEBUG", "DIGEST") if self.kind == "BGREWRITEAOF" else self.digest
        self.server.kill()
        assert self.server.start().client()("DEBUG", "DIGEST") == wanted

    def write_until_waiting(self, commands):
        """Returns a connection with one write that waits."""
        writer = self.server.client()
        for command in commands:
            writer.send_raw(encode(*command))
            wait_until(lambda: not writer.is_silent(0.01) or "Writes wait for the snapshot" in self.server.log())
            if "Writes wait for the snapshot" in self.server.log() and writer.is_silent(0.2):
                return writer
            writer.reply()
        raise AssertionError("no write had to wait")


@pytest.mark.axes("kind")
@pytest.mark.parametrize("shards, kind", [(1, "BGSAVE"), (4, "BGSAVE"), (16, "BGSAVE"), (1, "BGREWRITEAOF"), (4, "PSYNC")])
def test_a_small_change_does_not_take_the_memory_of_its_value(new_server, shards, kind, seed, tiered):
    held, rng = Held(new_server, shards, kind), random.Random(seed)
    groups = [[f"{{a}}{name}{i}" for name in TYPES] for i in range(tiered(80, 220))]
    held.run([("EVAL", FILL, len(keys), *keys) for keys in groups])
    writes = [rng.choice(["EXPIRE {} 999", "RENAME {0} {0}new", *SMALL_WRITES[name]]).format(key)
              for keys in groups for name, key in zip(TYPES, keys)]
    rng.shuffle(writes)
    held.begin()
    held.run(writes)
    assert held.number("current_cow_peak") < held.number("used_memory") / 4
    held.check_image()


@SHARDS
def test_overwritten_and_deleted_values_use_free_memory(new_server, shards):
    held = Held(new_server, shards)
    keys = held.fill(800)
    held.begin()
    held.run([("DEL", key) if i % 3 else ("SET", key, "new") for i, key in enumerate(keys)])
    assert held.number("current_cow_size") > 70 * MB and held.number("used_memory") < 20 * MB
    held.check_image()


@pytest.mark.axes("kind", "size")
@pytest.mark.parametrize("shards, kind, size", [(1, "BGSAVE", 2000), (4, "BGREWRITEAOF", BYTES), (16, "PSYNC", BYTES)])
def test_writes_wait_at_the_limit_and_reads_do_not(new_server, shards, kind, size):
    held = Held(new_server, shards, kind, snapshot_buffer_limit="16mb")
    keys = [f"{{{i % 2}}}{i}" for i in range(40 * MB // size)]
    held.run([("SETRANGE", key, size, key) for key in keys])
    held.begin()
    step = MB // size
    writer = held.write_until_waiting(("DEL", *keys[at:at + step]) for at in range(0, len(keys), step))
    assert 16 * MB < held.number("current_cow_peak") < 22 * MB
    assert held.client("STRLEN", keys[-1]) > size
    held.release()
    assert writer.reply() == step
    held.check_image()


@pytest.mark.axes("ending")
@pytest.mark.parametrize("ending", ["CONFIG SET snapshot-buffer-limit 0", "BGSAVE CANCEL", "DEBUG FAILPOINT snapshot_write enospc"])
def test_copies_inside_one_value_count_until_the_snapshot_or_the_limit_ends(new_server, ending):
    held = Held(new_server, 2, snapshot_buffer_limit="8mb")
    held.client("SETRANGE", "key", 30 * MB, "x")
    held.begin()
    writer = held.write_until_waiting(("SETRANGE", "key", at % 30 * MB, "y" * MB) for at in range(3000))
    held.client.do(ending)
    assert writer.reply() == 30 * MB + 1
    held.release()
    wait_until(lambda: held.number("rdb_bgsave_in_progress") == held.number("current_cow_size") == 0)


def test_a_server_whose_writes_wait_for_a_hung_snapshot_says_so(new_server):
    held = Held(new_server, 4, snapshot_buffer_limit="8mb")
    keys = held.fill(300)
    held.begin()
    assert held.client("PING") == "PONG"
    writer = held.write_until_waiting(("DEL", key) for key in keys)
    wait_until(lambda: info(held.client, "health_status") == "disk-stuck")
    probe = held.server.client()
    send_and_confirm(held.client, probe, "PING")
    assert has_no_reply(held.client, probe)
    held.release()
    assert writer.reply() == 1 and probe.reply() == "PONG"


def test_a_flushed_database_counts(new_server):
    held = Held(new_server, 2, snapshot_buffer_limit="8mb")
    held.fill(300)
    held.begin()
    held.client("FLUSHDB")
    wait_until(lambda: "Writes wait for the snapshot" in held.server.log())
    held.check_image()


def test_on_a_full_host_only_writes_that_need_memory_wait(new_server, tmp_path):
    if subprocess.run(["unshare", "-m", "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("needs a mount namespace")
    held = Held(new_server, 4, start=False)
    (tmp_path / "meminfo").write_text("MemAvailable:  16384 kB\n")
    command = held.server.command
    held.server.command = lambda: ["unshare", "-m", "sh", "-c", f'mount --bind {tmp_path}/meminfo /proc/meminfo && exec "$@"', "sh", *command()]
    held.client = held.server.start().client()
    keys = held.fill(1200)
    held.begin()
    held.run([("DEL", key) for key in keys[:400]])
    assert held.number("current_cow_size") > 30 * MB and "Writes wait" not in held.server.log()
    writer = held.write_until_waiting(("SETRANGE", f"new{i}", MB, "x") for i in range(300))
    held.release()
    assert writer.reply() == MB + 1
    held.check_image()


@pytest.mark.parametrize("shards, limit_mb, count, others", [(2, 790, 2300, 0), (4, 400, 1600, 1150)])
def test_writes_wait_before_the_address_space_runs_out(new_server, shards, limit_mb, count, others):
    """Redis 8.8.0's child has its own address space. Two shards have heaps, which reserve more than they use. Of four,
    one grows after it has finished its part."""
    if info(Held(new_server, 1).client, "mem_allocator") == "libc":
        pytest.skip("sanitizers reserve terabytes")
    held = Held(new_server, shards, start=False)
    command = held.server.command
    held.server.command = lambda: ["prlimit", f"--as={limit_mb * MB}", *command()]
    held.client = held.server.start().client()
    keys = [f"{{a}}{i}" for i in range(count)]
    held.run([("SETRANGE", key, BYTES, key) for key in keys])
    held.begin()
    held.run([("SETRANGE", f"{{b}}{i}", BYTES, "x") for i in range(others)])
    replace = "for _, key in ipairs(KEYS) do redis.call('DEL', key) redis.call('SETRANGE', key, ARGV[1], 'new') end"
    writer = held.write_until_waiting(("EVAL", replace, 20, *keys[at:at + 20], BYTES) for at in range(0, count, 20))
    held.release()
    assert writer.reply() is None
    held.check_image()


@pytest.mark.axes("flush")
@pytest.mark.parametrize("flush", [False, True])
def test_a_canceled_snapshot_frees_its_memory_while_the_disk_hangs(new_server, flush):
    held = Held(new_server, 2)
    keys = held.fill(400)
    held.begin()
    held.run([("FLUSHALL",)] if flush else [("DEL", *keys), ("BGSAVE", "CANCEL")])
    wait_until(lambda: held.number("allocator_allocated") < 15 * MB)
    held.release()


def test_the_buffer_causes_no_eviction(new_server):
    """Evicted keys stay in the buffer, so evicting for it would empty the cache."""
    held = Held(new_server, 4, maxmemory_policy="allkeys-lru")
    keys = held.fill(800)
    held.client("CONFIG", "SET", "maxmemory", held.number("used_memory") + MB)
    held.begin()
    held.run([("SETRANGE", key + "new", BYTES, "x") for key in keys[:200]] + [("EXPIRE", key, 999) for key in keys])
    assert held.number("current_cow_size") > 10 * MB and 100 < held.number("evicted_keys") < 250
    held.client("CONFIG", "SET", "maxmemory", 0)
    held.check_image()


def test_keys_that_move_to_a_finished_shard_count_towards_the_limit(new_server):
    """All old keys are on one shard. The other has ended its part, and its new keys make the first one evict."""
    held = Held(new_server, 2, maxmemory="320mb", maxmemory_policy="allkeys-lru")
    held.run([("SETRANGE", f"{{a}}{i}", BYTES, "x") for i in range(3300)])
    held.client("DEBUG", "FAILPOINT", held.point, "hang")
    assert "started" in held.client("BGSAVE")
    wait_until(held.count_disk_writes)
    add = "for _, key in ipairs(KEYS) do redis.call('SETRANGE', key, ARGV[1], 'x') end"
    writer = held.write_until_waiting(("EVAL", add, 20, *(f"{{b}}{i}:{k}" for k in range(20)), BYTES) for i in range(500))
    assert (320 + 230) * MB < held.number("used_memory") + held.number("current_cow_size") < (320 + 256 + 24) * MB
    writer.close()
    held.server.kill()


def test_shards_do_not_read_the_list_of_mounts(new_server, tmp_path):
    """That takes milliseconds on a host with many containers. Here it would never end."""
    held = Held(new_server, 2)
    keys = held.fill(300)
    os.mkfifo(tmp_path / "fifo")
    with mounted("--bind", tmp_path / "fifo", f"/proc/{held.server.process.pid}/mountinfo"):
        held.begin()
        held.run([("DEL", key) for key in keys])
        assert held.number("current_cow_size") > 20 * MB
    held.check_image()


def test_the_limit_holds_when_many_shards_each_keep_little(new_server):
    held = Held(new_server, 64, snapshot_buffer_limit="16mb")
    held.run([("SETRANGE", i, 20_000, "x") for i in range(2000)])
    held.begin()
    held.write_until_waiting(("DEL", *range(at, at + 50)) for at in range(0, 2000, 50))
    assert held.number("current_cow_peak") < 22 * MB
    held.check_image()

"""The commands that applications and exporters poll cost no more messages or memory on a server with many shards.

SCAN is not among them. A call that may return all keys must see them at one moment, so it goes to every shard."""

import re
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from support import stall
from support.counts import at_rest
from support.placement import client_on, keys_of
from support.replication import replicate_from
from support.resp import info_dict
from support.wait import wait_for_info

SHARDS = 64

# The most messages that each command may cause while the other shards sleep.
MESSAGES_MAX = {
    "INFO": 0, "INFO everything": 0, "MEMORY STATS": 0, "LATENCY HISTOGRAM": 0, "DBSIZE": 0, "RANDOMKEY": 0, "PUBSUB NUMPAT": 0,
    "LASTSAVE": 0, "ROLE": 2, "CONFIG GET maxmemory": 2, "SLOWLOG LEN": 3, "SLOWLOG GET": 3, "LATENCY LATEST": 3, "CLIENT LIST": 3,
    "PUBSUB CHANNELS": 3, "PUBSUB NUMSUB a": 3, "ACL LOG": 3,
}


def total(client, *names):
    """The sum of these counters over all shards."""
    return sum(map(int, re.findall(rf",(?:{'|'.join(names)})=(\d+)", client("INFO", "threads").decode())))


def cost(client, command):
    before = total(client, "messages", "stats_requests", "wakes")
    client.do(command)
    return total(client, "messages", "stats_requests", "wakes") - before


def test_polling_leaves_sleeping_shards_alone(new_server):
    client = (server := new_server(shards=SHARDS, args={"hz": 1})).client()
    client.do("SET a 1 EX 1000")
    for command, limit in MESSAGES_MAX.items():
        assert at_rest(server, partial(cost, client, command)) <= limit, command
    assert b"shard_0" not in client("INFO")


def test_the_offset_includes_a_write_without_a_message_to_every_shard(new_server):
    primary = new_server(shards=SHARDS, args={"hz": 1})
    client, replica = primary.client(), new_server(shards=1).client()
    replicate_from(replica, primary.port)

    def messages():
        before = total(client, "messages", "stats_requests")
        replies = [client.pipeline("SET a 1", "INFO")[1] for _ in range(3)]
        first, second, third = (int(info_dict(text)["master_repl_offset"]) for text in replies)
        assert first < second < third
        return total(client, "messages", "stats_requests") - before

    assert at_rest(primary, messages) < SHARDS


def test_command_statistics_take_no_memory_per_shard(new_server):
    client = new_server(shards=SHARDS).client()
    keys = [keys_of(shard, SHARDS)[0] for shard in range(SHARDS)]
    names = "GET STRLEN TTL PTTL TYPE LLEN SCARD ZCARD HLEN XLEN HKEYS HVALS HGETALL SMEMBERS LPOP RPOP SPOP DUMP PERSIST GETDEL".split()

    def allocated_after(commands):
        for name in commands:
            client.pipeline(*((name, key) for key in keys))
        client("INFO")
        return int(info_dict(client("INFO", "memory"))["allocator_allocated"])

    before = allocated_after(["GET"])
    assert allocated_after(names) - before < 300 * SHARDS * len(names)
    assert info_dict(client("INFO", "commandstats"))["cmdstat_hlen"].startswith(f"calls={SHARDS},")
    assert client.do("LATENCY HISTOGRAM hlen")[1][1] == SHARDS


@pytest.mark.parametrize("visiting", ["yes", "no"])
def test_concurrent_readers_see_every_answered_command(new_server, visiting):
    server = new_server(shards=7, args={"visiting": visiting, "databases": 200})

    def work(db):
        with server.client() as writer, server.client() as reader:
            assert writer("SELECT", db) == reader("SELECT", db) == "OK"
            for count in range(1, 60):
                *_, own = writer.pipeline("SET new v EX 1000", f"RENAME new k{count}", "INFO keyspace")
                assert f"db{db}:keys={count},expires=1," in own.decode()
                writer.do(f"PERSIST k{count}")
                assert f"db{db}:keys={count},expires=0," in reader("INFO").decode()
                assert reader("DBSIZE") == count

    with ThreadPoolExecutor() as pool:
        list(pool.map(work, [0, 1, 65, 129]))


@pytest.mark.parametrize("poll", ["INFO", "ROLE"])
def test_polling_stops_no_shard_that_has_lent_a_key(new_server, poll):
    server = new_server(shards=4, args=stall.ARGS)
    replica = new_server(shards=1).client()
    replicate_from(replica, server.port)
    writer, poller, first, bystander = (client_on(server, shard) for shard in (0, 0, 0, 1))
    (lent, other), (far,) = keys_of(1, 4, 2), keys_of(3, 4)
    writer("MSET", lent, 1, other, 2)
    with stall.stalled(server, 3):
        for client, command in (writer, ("RENAME", lent, far)), (poller, (poll,)):
            client.send(*command)
            stall.settle(first, bystander)
        assert bystander("GET", other) == b"2"
    assert writer.reply() == "OK" and b"master" in poller.reply()


def test_lent_keys_are_counted(new_server):
    server = new_server(shards=4, args=stall.ARGS)
    borrower, poller, first, lender = (client_on(server, shard) for shard in (0, 0, 0, 1))
    (text, fields), (far,) = keys_of(1, 4, 2), keys_of(3, 4)
    borrower.pipeline("SELECT 5", f"SET {text} abc EX 1000", f"HSETEX {fields} EX 1000 FIELDS 1 f v")
    sizes = poller("INFO", "keysizes")
    with stall.stalled(server, 3):
        borrower.send("MSETNX", text, 1, fields, 1, far, 1)
        stall.settle(first, lender)
        poller.send("INFO", "keyspace", "keysizes")
        stall.settle(first, lender)
    reply = poller.reply()
    assert re.search(rb"db5:keys=2,expires=1,avg_ttl=\d{6,7},subexpiry=1", reply) and sizes in reply


def test_avg_ttl_is_exact(client):
    deadlines = [4 * 10**12 + n**3 * 1000 for n in range(200)]
    client.pipeline(*(("SET", n, 1, "EX", 10_000) for n in range(200)), *(("PEXPIREAT", n, at) for n, at in enumerate(deadlines)))
    info = info_dict(client("INFO"))
    assert f"avg_ttl={sum(deadlines) // 200 - int(info['server_time_usec']) // 1000}," in info["db0"]


def test_aof_sizes_after_a_rewrite(new_server):
    client = new_server(shards=4, args={"appendonly": "yes"}).client()
    for rewrites in (1, 2, 3):
        client.pipeline(*[("SET", "k", "v" * 1000)] * 100)
        client.do("WAITAOF 1 0 150")  # a tick records the segment's size meanwhile
        client("BGREWRITEAOF")
        wait_for_info(client, "persistence", "aof_rewrites", rewrites)
        info = info_dict(client("INFO", "persistence"))
        assert int(info["aof_base_size"]) <= int(info["aof_current_size"])
    assert info["aof_pending_rewrite"] == "0" and "aof_delayed_fsync" in info

"""Random commands run on a cluster while slots move and primaries change. A standalone server gives the expected replies."""

import binascii
import itertools
import random
import time
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest

from support.cluster import Node, create_cluster, wait_for_agreement
from support.replication import NEWER_PEERS, info
from support.resp import Client, Error
from support.sample_data import describe, pairs
from support.wait import let_time_pass, wait_until

pytestmark = pytest.mark.slow

TAGS = "abcdefgh"
SLOTS = [binascii.crc_hqx(tag.encode(), 0) % 16384 for tag in TAGS]
# A word such as @l1 is a key, # a small number and $ a value. Lines separated by ; are one transaction.
COMMANDS = """SET @s1 $|SET @s2 $ PXAT 4102444800000|APPEND @s1 $|GET @s1|GETDEL @s2|MSET @s1 $ @s2 $|MGET @s1 @s2|INCR @n|RENAME @s1 @s2
COPY @l1 @l2 REPLACE|RPUSH @l1 $ $|LPOP @l1|LMOVE @l1 @l2 LEFT RIGHT|LTRIM @l2 0 #|LRANGE @l2 0 #|SORT @t1 STORE @l2|UNLINK @l1 @h
HSET @h # $|HINCRBY @h n #|HDEL @h #|PEXPIREAT @h 4102444800000|PERSIST @h|SADD @t1 # # #|SREM @t1 #|SMOVE @t1 @t2 #
SUNIONSTORE @t2 @t1 @t2|ZINCRBY @z1 # #|ZPOPMIN @z1|ZUNIONSTORE @z2 2 @z1 @t1|PFADD @p # #|PFCOUNT @p|SETBIT @b # 1|BITOP XOR @b @b @s1
XADD @x MAXLEN 20 1-* f $|XGROUP CREATE @x g 0 MKSTREAM|XREADGROUP GROUP g c COUNT 1 STREAMS @x >|XACK @x g 1-#
INCR @n;RPUSH @l1 $|INCR @n;PING|EVAL return(redis.call('incr',KEYS[1])) 1 @n|EVAL return(redis.call('incr',ARGV[1])) 1 @n @n
""".strip().replace("\n", "|").split("|")


class Router:
    """A cluster client for one slot."""

    def __init__(self, nodes):
        self.clients, self.port = {node.port: Client(node.port) for node in nodes}, nodes[0].port

    def __call__(self, *commands):
        commands = ["MULTI", *commands, "EXEC"] if len(commands) > 1 else commands
        port, prefix, deadline = self.port, [], time.monotonic() + 60
        while True:
            replies = self.clients[port].pipeline(*prefix, *commands)
            error = next((reply for reply in replies if isinstance(reply, Error)), Error(""))
            if error.code not in ("MOVED", "ASK", "TRYAGAIN", "CLUSTERDOWN", "UNBLOCKED"):
                return replies[-1]
            assert time.monotonic() < deadline, (error, commands)
            if error.code == "UNBLOCKED":  # a demoted primary closes the connections of blocked clients
                self.clients[port] = Client(port)
            if error.code == "MOVED":
                self.port = int(error.rsplit(":", 1)[1])
            port, prefix = (int(error.rsplit(":", 1)[1]), ["ASKING"]) if error.code == "ASK" else (self.port, [])
            let_time_pass(0.002, "the client backs off before it retries")


def run_commands(nodes, model, tag, rng, done):
    def expand(word):
        if word == "$":
            return rng.randbytes(100_000 if rng.random() < 0.01 else rng.randrange(80))
        return word.replace("@", f"{{{tag}}}").replace("#", str(rng.randrange(200)))

    cluster, expected = Router(nodes), Router([model])
    while not done.wait(0.001):
        commands = [[expand(word) for word in line.split()] for line in rng.choice(COMMANDS).split(";")]
        assert cluster(*commands) == expected(*commands), commands


def run_queue(nodes, tag, done, threads):
    """A blocked consumer must get every item once, in order."""
    def consume():
        for expected in itertools.count():
            if (item := consumer(("BLPOP", key, 0))[1]) == b"end":
                return
            assert int(item) == expected

    key, producer, consumer = f"{{{tag}}}queue", Router(nodes), Router(nodes)
    consuming = threads.submit(consume)
    for item in itertools.takewhile(lambda _: not done.wait(0.01), itertools.count()):
        producer(("RPUSH", key, item))
    producer(("RPUSH", key, "end"))
    consuming.result()


def pick_move(nodes, rng):
    slot, primaries = rng.choice(SLOTS), [node for node in nodes if node.is_primary()]
    port = next(entry[2][1] for entry in nodes[0]("CLUSTER", "SLOTS") if entry[0] <= slot <= entry[1])
    source, dest = sorted(primaries, key=lambda node: node.port != port)
    return slot, source, dest


def move_atomically(nodes, rng):
    slot, source, dest = pick_move(nodes, rng)
    if isinstance(task := dest("CLUSTER", "MIGRATION", "IMPORT", slot, slot), Error):
        assert "unknown subcommand" in task
        return
    let_time_pass(rng.random() / 50, "the cancellation comes at a random moment")
    if rng.random() < 0.3 or isinstance(source("CLUSTER", "MIGRATION", "STATUS", "ALL"), Error):
        dest("CLUSTER", "MIGRATION", "CANCEL", "ALL")
    wait_until(lambda: pairs(dest("CLUSTER", "MIGRATION", "STATUS", "ID", task)[0])[b"state"] in (b"completed", b"canceled"))
    wait_until(lambda: b"migration_active_tasks:1" not in source("CLUSTER", "INFO"))
    if source.server.program in NEWER_PEERS:  # Redis 8.8 refuses SETSLOT until the source has canceled its failed task too
        source("CLUSTER", "MIGRATION", "CANCEL", "ALL")


def move_key_by_key(nodes, rng):
    slot, source, dest = pick_move(nodes, rng)
    assert dest("CLUSTER", "SETSLOT", slot, "IMPORTING", source.id) == source("CLUSTER", "SETSLOT", slot, "MIGRATING", dest.id) == "OK"
    while keys := source("CLUSTER", "GETKEYSINSLOT", slot, 3):
        reply = source("MIGRATE", "127.0.0.1", dest.port, "", 0, 30000, "KEYS", *keys)
        assert reply in ("OK", "NOKEY"), reply
    assert dest("CLUSTER", "SETSLOT", slot, "NODE", dest.id) == source("CLUSTER", "SETSLOT", slot, "NODE", dest.id) == "OK"


def fail_over(nodes, rng):
    replica = rng.choice([node for node in nodes if not node.is_primary()])
    old = next(node for node in nodes if node.id == replica.nodes()[replica.id].primary)
    assert replica("CLUSTER", "FAILOVER") == "OK"
    wait_until(lambda: old.follows(replica))


def save(nodes, rng):
    rng.choice(nodes)(rng.choice(["BGSAVE", "BGREWRITEAOF"]))


def contents(client):
    """MIGRATE sends the remaining TTL, also in Redis 8.8, so each move adds its duration to the expiry time."""
    keys = describe(client, databases=1)
    del keys["functions"]
    return {key: (kind, value, round(expiry_ms, -5), digest) for key, (kind, value, expiry_ms, digest) in keys.items()}


@pytest.mark.parametrize("peer, shard_count", [(None, 3), (None, 16), *[(peer, 2) for peer in NEWER_PEERS]])
def test_replies_and_data_equal_those_of_one_server(new_server, peer, shard_count, seed, long):
    if long < 2 and shard_count != 3:
        pytest.skip("runs in the long tier")
    nodes = create_cluster(new_server, [None, peer], [peer, None], shards=shard_count, args={"appendonly": "yes"})
    model, rng, done = new_server(args={"enable-debug-command": "yes"}), random.Random(seed), Event()
    steps = [move_atomically, move_atomically, move_key_by_key, save] * int(3 * long)
    steps += [fail_over] * (2 if peer else int(2 * long))  # Redis replaces the same primary only once in two node timeouts
    with ThreadPoolExecutor(3 * len(TAGS)) as threads:
        workers = [threads.submit(run_commands, nodes, model, tag, random.Random(rng.random()), done) for tag in TAGS]
        workers += [threads.submit(run_queue, nodes, tag, done, threads) for tag in TAGS[:4]]
        try:
            for step in rng.sample(steps, len(steps)):
                if not any(worker.done() for worker in workers):
                    step(nodes, rng)
                    wait_for_agreement(nodes)
        finally:
            done.set()
    for worker in workers:
        worker.result()
    expected = contents(model.client())
    assert [info(node, "unexpected_error_replies") for node in nodes] == ["0"] * 4
    for primary in filter(Node.is_primary, nodes):
        offset = int(info(primary, "master_repl_offset"))
        wait_until(lambda: any(node.follows(primary) and node("ROLE")[4] >= offset for node in nodes))
    wait_until(lambda: sum(node("DBSIZE") for node in nodes) == 2 * model.client()("DBSIZE"))
    for is_primary in True, False:
        halves = [node for node in nodes if node.is_primary() == is_primary]
        assert [node("READONLY") for node in halves] == ["OK"] * 2
        assert contents(halves[0].client) | contents(halves[1].client) == expected

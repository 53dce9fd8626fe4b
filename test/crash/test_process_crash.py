"""A process crash loses no acknowledged write under appendfsync everysec or no, as in Redis 8.8 (observed with kill -9
under load). A loss of the page cache leaves an exact prefix."""

import os
import random

import pytest

from write_model import Model, contents, prefix_length, random_command

from support.wait import wait_until


def start(new_server, shards=4, policy="everysec", **options):
    """hz 1 makes epoch markers rare, so the writes are in the segments' tails."""
    return new_server(shards=shards, args={"appendonly": "yes", "appendfsync": policy, "hz": 1}, **options)


def write(client, seed, count):
    rng = random.Random(seed)
    commands = [random_command(rng, "", seed + number) for number in range(count)]
    for command in commands:
        assert not str(client(*command)).startswith("MISCONF")
    return commands


def surviving(server, commands):
    """The length of the prefix of `commands` that the server holds; None if it holds no prefix."""
    return prefix_length(Model(), commands, contents(server.client()))


@pytest.mark.parametrize("policy", ["everysec", "no"])
@pytest.mark.parametrize("backend", ["io_uring", "epoll"])
@pytest.mark.parametrize("shards", [1, 4, 16])
def test_acknowledged_writes_survive(new_server, seed, shards, backend, policy):
    server = start(new_server, shards, policy, backend=backend)
    commands = []
    for number, next_shards in enumerate((shards, 3)):
        commands += write(server.client(), seed + number, 50)
        server.kill()
        server.start(shards=next_shards)
        assert surviving(server, commands) == len(commands)


def test_an_element_served_to_a_blocked_client_stays_removed(new_server):
    server = start(new_server)
    consumer, producer = server.client(), server.client()
    consumer.send("BLMOVE", "jobs", "{other}taken", "LEFT", "LEFT", 0)
    producer.send("RPUSH", "jobs", "a", "b")
    assert consumer.reply() == b"a"
    server.kill()
    client = server.start().client()
    assert [client("LRANGE", key, 0, -1) for key in ("jobs", "{other}taken")] == [[b"b"], [b"a"]]


def test_writes_survive_during_rewrites_and_policy_changes(new_server, seed):
    server = new_server(shards=4, args={"appendonly": "yes", "hz": 500})
    rng = random.Random(seed)
    commands = []
    for _ in range(4):
        client = server.client(timeout=60)
        for _ in range(6):
            assert client("CONFIG", "SET", "appendfsync", rng.choice(["no", "everysec", "always"])) == "OK"
            client("BGREWRITEAOF")
            commands += write(client, rng.getrandbits(30), rng.randrange(40))
        server.kill()
        assert surviving(server.start(), commands) == len(commands)


@pytest.mark.parametrize("lost", [["*.1-of-4.seg"], ["*.tails"], ["*.1-of-4.seg", "*.tails"]], ids="+".join)
def test_a_lost_page_cache_is_detected_without_a_reboot(new_server, seed, lost):
    """The files go back to an earlier, well-formed state. Single-key writes leave no trace in other segments."""
    server = start(new_server, policy="no")
    client = server.client()
    commands = write(client, seed, 20)
    earlier = {path: path.read_bytes() for name in lost for path in server.data_dir.glob(f"appendonlydir/{name}")}
    assert len(earlier) == len(lost)
    for number in range(100):
        commands.append(("SET", f"later{number}", "v"))
        assert client(*commands[-1]) == "OK"
    server.kill()
    for path, data in earlier.items():
        path.write_bytes(data)
    assert surviving(server.start(), commands) is not None


@pytest.mark.parametrize("crash_log", ["yes", "no"])
def test_a_failed_store_to_the_tail_table_is_a_write_error(new_server, crash_log):
    """Truncating the mapped file raises the same SIGBUS as a file system that has become read-only."""
    server = new_server(shards=2, args={"appendonly": "yes", "crash-log-enabled": crash_log})
    client = server.client()
    assert client("SET", "k", "old") == "OK"
    table, = server.data_dir.glob("appendonlydir/*.tails")
    size = table.stat().st_size
    os.truncate(table, 0)
    assert client("MSET", "a", 1, "b", 2).code == "MISCONF"
    assert client("GET", "k") == b"old"
    for keys in ((), ("k", "a", "b")):  # scripts that only read are answered, as in Redis
        assert client("EVAL", "redis.call('MGET', 'a', 'b') return redis.call('GET', 'k')", len(keys), *keys) == b"old"
    os.truncate(table, size)
    wait_until(lambda: client("SET", "k", "new") == "OK")

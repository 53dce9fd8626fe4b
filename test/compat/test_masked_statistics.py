"""The differential tests ignore most statistics. These check the properties that dashboards and alerts rely on.

Redis 8.8.0 passes them all."""

import time

import pytest

from support.resp import encode, info_dict
from support.wait import wait_until

# One row for each way in which a request runs: the commands, and how many commands, hits and misses they count as.
WORK = {
    "plain": (["GET a", "GET missing"], 2, 1, 1),
    "split": (["MGET a b c missing"], 1, 3, 1),
    "lent keys": (["LCS a b"], 1, 2, 0),
    "split exec": (["MULTI", "GET a", "GET b", "GET missing", "EXEC"], 5, 2, 1),
    "undeclared keys": ([("EVAL", "for _, key in ipairs(ARGV) do redis.call('get', key) end", 0, "a", "b", "c", "missing")], 5, 3, 1),
    "all shards": (["DBSIZE", "KEYS a"], 2, 0, 0),
    "blocking": (["BLPOP x y z 0.001"], 1, 0, 0),
}


def numbers(client, section):
    return {name: float(value) for name, value in info_dict(client("INFO", section)).items() if value.replace(".", "", 1).isdigit()}


def fields_of(line):
    return {name: float(value) for name, value in (field.split("=") for field in line.split(","))}


@pytest.mark.parametrize("way", WORK)
def test_work_counts_once_however_it_runs(client, way):
    commands, calls, hits, misses = WORK[way]
    client("MSET", "a", 1, "b", 1, "c", 1)
    before = numbers(client, "stats")
    client.pipeline(*commands)
    change = {name: value - before[name] for name, value in numbers(client, "stats").items()}
    assert (change["total_commands_processed"], change["keyspace_hits"], change["keyspace_misses"]) == (calls + 1, hits, misses)


def test_network_bytes_are_exact(new_server):
    server = new_server(shards=4)
    observer = server.client()
    before, info_bytes = numbers(observer, "stats"), len(observer.raw)
    for _ in range(8):
        server.client()("SET", "k", "x" * 100_000)
    after = numbers(observer, "stats")
    assert after["total_connections_received"] - before["total_connections_received"] == 8
    assert after["total_net_input_bytes"] - before["total_net_input_bytes"] == len(8 * encode("SET", "k", "x" * 100_000) + encode("INFO", "stats"))
    assert after["total_net_output_bytes"] - before["total_net_output_bytes"] == info_bytes + 8 * len("+OK\r\n")


def test_counters_never_fall(server):
    """A collector takes any fall for a restart, and then shows the whole count as a burst."""
    observer = server.client()
    before = numbers(observer, "default")
    counters = [name for name in before if name.startswith(("total_", "keyspace_", "expired_keys", "evicted_", "uptime_"))
                and not name.startswith(("total_blocking", "total_watched"))] + ["used_cpu_sys", "used_cpu_user", "used_memory_peak"]
    for commands in [*(row[0] for row in WORK.values()), ["SWAPDB 0 1"], ["FLUSHALL"], ["SCRIPT FLUSH"], ["DEBUG RELOAD"]]:
        with server.client() as client:
            client.pipeline("MSET a 1 b 1 c 1", "SET gone 1 PX 1", *commands)
        after = numbers(observer, "default")
        assert not [name for name in counters if after[name] < before[name]], commands
        before = after


def test_durations_are_microseconds(client):
    client.pipeline("CONFIG RESETSTAT", "SLOWLOG RESET")
    begun = time.monotonic()
    client("DEBUG", "SLEEP", "0.02")
    elapsed_us = (time.monotonic() - begun) * 1e6
    info = info_dict(client("INFO", "commandstats", "latencystats"))
    [logged] = [entry[2] for entry in client("SLOWLOG", "GET") if entry[3][0] == b"DEBUG"]
    for duration in (logged, fields_of(info["cmdstat_debug"])["usec"], fields_of(info["latency_percentiles_usec_debug"])["p50"]):
        assert 0.9 * 20_000 <= duration <= 1.1 * elapsed_us


def test_the_average_ttl_weighs_all_keys_alike(client):
    """Nine tenths of the keys have one hash tag."""
    client.pipeline(*(("SET", f"{{tag}}{i}", 1, "EX", 100_000) for i in range(900)), *(("SET", i, 1, "EX", 1000) for i in range(100)))
    wait_until(lambda: 80e6 < fields_of(info_dict(client("INFO", "keyspace"))["db0"])["avg_ttl"] < 100e6)


@pytest.mark.parametrize("write", ["APPEND k {}", "RPUSH k {}", "SADD k {}", "HSET k {} 1", "ZADD k 1 {}", "XADD k * f {}"])
def test_memory_usage_follows_the_size(client, write):
    """Tools that look for large keys rank them by it."""
    for size in (20, 1000):
        client.pipeline("DEL k", *(write.format(f"{i:0200}") for i in range(size)))
        assert 200 * size <= client("MEMORY", "USAGE", "k") <= 3 * 200 * size

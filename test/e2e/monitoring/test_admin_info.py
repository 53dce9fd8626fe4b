"""INFO and MEMORY, as used by monitoring tools."""

import re
import time

import pytest

from support.placement import keys_of
from support.resp import Error, Map, Verbatim, info_dict
from support.wait import wait_for_info, wait_until

DEFAULT = ["Server", "Clients", "Memory", "Compression", "Flash", "Persistence", "Stats", "Replication", "CPU", "Hotkeys", "Modules",
           "Search", "Errorstats", "Cluster", "Keyspace", "Keysizes"]


def sections(text):
    """The sections with their fields, in order."""
    found = {}
    for line in text.split("\r\n"):
        if line.startswith("# "):
            current = found.setdefault(line[2:], {})
        elif line:
            name, value = line.split(":", 1)
            current[name] = value
    return found


def info(client, *args):
    return sections(client("INFO", *args).decode())


def test_default_section_order(client):
    assert list(info(client)) == DEFAULT
    assert list(info(client, "default")) == DEFAULT


def test_all_and_everything_add_sections(client):
    everything = list(info(client, "everything"))
    assert set(everything) == set(DEFAULT) | {"TLS", "Threads", "Dbstats", "Commandstats", "Latencystats"}
    assert set(everything) - set(info(client, "ALL")) == set()


def test_several_sections_may_be_named_and_unknown_ones_are_empty(client):
    assert list(info(client, "KEYSPACE", "server", "nonsense")) == ["Server", "Keyspace"]
    assert client("INFO", "nonsense") == b""


def test_resp3_returns_a_verbatim_string(server):
    assert isinstance(server.client(resp=3)("INFO"), Verbatim)


def test_every_line_has_the_form_that_parsers_expect(client):
    """As in Redis 8.8, the first word of an error is its code, even in the modules' errors that have none."""
    client("SET", "k", "v", "EX", "100")
    client("NOSUCHCOMMAND")
    text = client("INFO", "everything").decode()
    assert text.endswith("\r\n")
    for line in text.split("\r\n"):
        assert re.fullmatch(r"|# [A-Za-z]+|([A-Za-z0-9_|.-]+|errorstat_[^\s:#]+):[^\r\n]*", line), line


def test_server_section(server, client):
    found = info(client, "server")["Server"]
    assert found["redis_version"] == "8.8.0"
    assert re.fullmatch(r"\d+\.\d+\.\d+", found["basalt_version"])
    assert found["redis_mode"] == "standalone"
    assert found["tcp_port"] == str(server.port)
    assert found["process_id"] == str(server.process.pid)
    assert re.fullmatch(r"[0-9a-f]{40}", found["run_id"])
    assert found["shards"] == str(server.shards)
    assert found["multiplexing_api"] in ("io_uring", "epoll")
    assert int(found["uptime_in_seconds"]) >= 0


@pytest.mark.smoke
def test_keyspace_sums_over_shards(client):
    for i in range(100):
        client("SET", f"k{i}", "v")
    for i in range(40):
        client("EXPIRE", f"k{i}", "1000")
    client("SELECT", "3")
    client("SET", "other", "v")
    found = info(client, "keyspace")["Keyspace"]
    numbers = dict(pair.split("=") for pair in found["db0"].split(","))
    assert numbers["keys"] == "100" and numbers["expires"] == "40"
    assert 990_000 < int(numbers["avg_ttl"]) <= 1_000_000
    assert found["db3"].startswith("keys=1,expires=0,avg_ttl=0")
    assert set(found) == {"db0", "db3"}


def test_a_failed_exec_counts_as_a_call(client):
    client("CONFIG", "RESETSTAT")
    client("EXEC")
    client("MULTI")
    client("GET")
    assert client("EXEC").code == "EXECABORT"
    stats = info(client, "commandstats")["Commandstats"]
    assert stats["cmdstat_exec"].startswith("calls=2,") and stats["cmdstat_exec"].endswith(",rejected_calls=0,failed_calls=2")


def test_counters_count_each_command_once(client):
    """A command that is split across shards counts as one call."""
    client("CONFIG", "RESETSTAT")
    keys = [f"k{i}" for i in range(50)]
    client("MSET", *[word for key in keys for word in (key, "v")])
    client("MGET", *keys)
    client("MGET", *keys, "absent")
    client("GET", "k1")
    client("GET")
    found = info(client, "commandstats")["Commandstats"]
    calls = {name: dict(p.split("=") for p in value.split(",")) for name, value in found.items()}
    assert calls["cmdstat_mset"]["calls"] == "1"
    assert calls["cmdstat_mget"]["calls"] == "2"
    assert calls["cmdstat_get"]["calls"] == "1"
    assert calls["cmdstat_get"]["rejected_calls"] == "1"
    assert list(calls["cmdstat_get"]) == ["calls", "usec", "usec_per_call", "rejected_calls", "failed_calls"]
    stats = info(client, "stats")["Stats"]
    assert stats["keyspace_hits"] == "101" and stats["keyspace_misses"] == "1"
    # RESETSTAT is counted before it resets, on its own shard; the five, then INFO twice.
    assert 5 <= int(stats["total_commands_processed"]) <= 7


@pytest.mark.smoke
def test_errors_are_counted_by_their_code(client):
    client("CONFIG", "RESETSTAT")
    client("SET", "text", "v")
    client("INCR", "text")
    client("NOSUCHCOMMAND")
    client("GETBIT", "text", "-1")
    found = info(client, "errorstats", "stats", "commandstats")
    assert found["Errorstats"] == {"errorstat_ERR": "count=3"}
    assert found["Stats"]["total_error_replies"] == "3"
    assert "failed_calls=1" in found["Commandstats"]["cmdstat_incr"]


def test_latency_percentiles_are_monotone(client):
    for _ in range(200):
        client("SET", "k", "v")
    found = info(client, "latencystats")["Latencystats"]
    values = [float(p.split("=")[1]) for p in found["latency_percentiles_usec_set"].split(",")]
    assert [p.split("=")[0] for p in found["latency_percentiles_usec_set"].split(",")] == ["p50", "p99", "p99.9"]
    assert values == sorted(values) and values[0] > 0
    assert client("CONFIG", "SET", "latency-tracking-info-percentiles", "50.0 75.5") == "OK"
    found = info(client, "latencystats")["Latencystats"]
    assert [p.split("=")[0] for p in found["latency_percentiles_usec_set"].split(",")] == ["p50", "p75.5"]


def test_memory_grows_with_data_and_shrinks_again(client):
    before = int(info(client, "memory")["Memory"]["used_memory"])
    for i in range(64):
        client("SET", f"k{i}", "v" * 10000)
    full = info(client, "memory")["Memory"]
    assert int(full["used_memory"]) - before >= 640_000
    assert int(full["used_memory_peak"]) >= int(full["used_memory"])
    assert int(full["used_memory_dataset"]) >= 640_000
    assert int(full["used_memory_rss"]) > 1_000_000
    assert full["used_memory_human"].endswith(("K", "M"))
    client("FLUSHALL")
    assert int(info(client, "memory")["Memory"]["used_memory"]) < before + 100_000


def test_operations_per_second_follow_the_load(client):
    def rate_under_load():
        client.pipeline(*["PING"] * 500)
        return int(info(client, "stats")["Stats"]["instantaneous_ops_per_sec"])

    wait_until(lambda: rate_under_load() > 100)


def test_clients_are_counted(server, client):
    others = [server.client() for _ in range(5)]
    for other in others:
        other("PING")
    wait_for_info(client, "clients", "connected_clients", 6)  # earlier tests' connections may still be closing


def test_threads_section_lists_each_shard(server, client):
    client("SET", "k", "v")
    found = info(client, "threads")["Threads"]
    assert list(found) == [f"shard_{i}" for i in range(server.shards)]
    shards = [dict(p.split("=") for p in value.split(",")) for value in found.values()]
    assert sum(int(s["key_count"]) for s in shards) == 1
    assert sum(int(s["clients"]) for s in shards) >= 1
    assert all(int(s["iterations"]) > 0 and int(s["cpu_usec"]) > 0 for s in shards)


def test_replication_section_reports_a_primary_without_replicas(client):
    found = info(client, "replication")["Replication"]
    assert found["role"] == "master" and found["connected_slaves"] == "0"
    assert re.fullmatch(r"[0-9a-f]{40}", found["master_replid"])


# ---- MEMORY ----

def test_memory_stats_has_the_redis_fields(client):
    for i in range(100):
        client("SET", f"k{i}", "v")
    reply = client("MEMORY", "STATS")
    stats = dict(reply) if isinstance(reply, Map) else dict(zip(reply[::2], reply[1::2]))
    assert stats[b"keys.count"] == 100
    assert stats[b"total.allocated"] > stats[b"startup.allocated"]
    assert stats[b"peak.allocated"] >= stats[b"total.allocated"]
    assert stats[b"overhead.total"] + stats[b"dataset.bytes"] == stats[b"total.allocated"]
    assert 0 < float(stats[b"dataset.percentage"]) <= 100
    tables = [name for name in stats if name.startswith(b"db.")]
    assert tables == [b"db.0"]
    db = stats[b"db.0"]
    assert (dict(db) if isinstance(db, Map) else dict(zip(db[::2], db[1::2])))[b"overhead.hashtable.main"] > 0


def test_memory_doctor_does_not_analyze_a_new_server(new_server, resp):
    assert new_server(shards=7).client(resp)("MEMORY", "DOCTOR").startswith(b"There is too little data")


def test_memory_usage_and_purge(client):
    client("SET", "k", "v" * 1000)
    assert 1000 <= client("MEMORY", "USAGE", "k") < 1400
    assert client("MEMORY", "USAGE", "absent") is None
    assert client("MEMORY", "PURGE") == "OK"
    assert len(client("MEMORY", "MALLOC-STATS")) > 50
    assert client("MEMORY", "HELP")[-2] == "HELP"
    assert client("MEMORY", "NOPE") == Error("ERR unknown subcommand 'NOPE'. Try MEMORY HELP.")


def test_reads_and_writes_are_counted(new_server):
    client = new_server(shards=2).client()
    client("CONFIG", "RESETSTAT")
    for _ in range(10):
        client("PING")
    stats = info(client, "stats")["Stats"]
    assert (stats["total_reads_processed"], stats["total_writes_processed"]) == ("11", "11")  # INFO; RESETSTAT's reply


def test_database_stats_follow_swapdb(new_server):
    client = new_server(shards=1).client()
    client("SETRANGE", "big", 30 << 20, "x")
    client("SWAPDB", 0, 15)
    client("CONFIG", "SET", "maxmemory", "20mb")
    assert client("SET", "k", "v").startswith("OOM")


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_global_stops_are_counted_by_cause(new_server):
    client = new_server(shards=4).client()
    client("RPUSH", "list", *range(5000))
    client("SORT", "list", "BY", "weight:*")  # too many keys to borrow
    for _ in range(2):
        client.pipeline(("MULTI",), ("DBSIZE",), ("EXEC",))
    for _ in range(3):
        client("EVAL", "redis.call('DBSIZE')", 0)
    stats = {name: int(value) for name, value in info(client, "stats")["Stats"].items() if "global_stops" in name}
    causes = ("sort", "multi", "script", "admin")
    assert [stats[f"global_stops_{cause}"] for cause in causes] == [1, 2, 3, 0]
    assert stats["global_stops"] == 6
    assert stats["global_stops_usec"] >= sum(stats[f"global_stops_{cause}_usec"] for cause in causes) > 0
    client("CONFIG", "RESETSTAT")
    assert info(client, "stats")["Stats"]["global_stops"] == "0"


def test_keysizes_follow_every_kind_of_write(server):
    """The format and the values are those of Redis 8.8.0."""
    client = server.client()
    client.pipeline("SET k v", 'SET e ""', "SET i 998", "INCRBY i 2", "SET n -100", "SETRANGE big 2999 x", "SET gone 1", "DEL gone",
                    "RPUSH l 1 2 3 4", "LPOP l", "SADD s 1", "SADD t 1 2", "SUNIONSTORE k s t", "ZADD z 1 a", "RENAME z y",
                    "XADD x * a 1", "HSET h a 1", "HSETEX h PX 1 FIELDS 1 b 1", "SET m bb", "MOVE m 1")
    expected = {"db0_distrib_strings_sizes": "0=1,4=2,2K=1", "db0_distrib_lists_items": "2=1", "db0_distrib_sets_items": "1=1,2=2",
                "db0_distrib_zsets_items": "1=1", "db0_distrib_hashes_items": "1=1", "db1_distrib_strings_sizes": "2=1"}
    wait_until(lambda: info(client, "stats")["Stats"]["expired_subkeys_active"] != "0" and client("HLEN", "h") == 1)
    assert info(client, "keysizes")["Keysizes"] == expected
    client("FLUSHALL")
    assert client("INFO", "keysizes") == b"# Keysizes\r\n"


def test_keysizes_count_the_digits_of_numbers(server):
    client = server.client()
    for number in [sign * (10**digits - step) for sign in (1, -1) for digits in range(1, 19) for step in (0, 1)]:
        client("SET", "k", number)
        assert info(client, "keysizes")["Keysizes"] == {"db0_distrib_strings_sizes": f"{1 << len(str(number)).bit_length() - 1}=1"}


def test_avg_ttl_weights_shards_by_their_keys(new_server):
    client = new_server(shards=2).client()
    client.pipeline(*(("SET", key, 1, "EX", 1000) for key in keys_of(0, 2, 99)), ("SET", keys_of(1, 2)[0], 1, "EX", 101_000))
    assert 1_500_000 < int(re.search(r"avg_ttl=(\d+)", info(client, "keyspace")["Keyspace"]["db0"])[1]) <= 2_001_000


def test_fields_that_redis_8_added(new_server):
    server = new_server(shards=2, args={"enable-debug-command": "yes", "repl-diskless-sync-delay": 0})
    client = server.client()

    def field(name):
        return next(fields[name] for fields in info(client).values() if name in fields)

    assert int(field("redis_build_id"), 16) != 0
    first = info(client, "server")["Server"]
    assert int(first["lru_clock"]) == int(first["server_time_usec"]) // 10**6 % 2**24
    assert 0 < int(field("used_memory_peak_time")) <= time.time() + 1

    assert client.do("DEBUG SET-ACTIVE-EXPIRE 0") == client.do("SET a 1 PX 1") == "OK"
    wait_until(lambda: field("expired_stale_perc") == "100.00")
    client.do("DEBUG SET-ACTIVE-EXPIRE 1")
    wait_until(lambda: field("expired_keys_active") == "1")

    client("SET", "a", 1)
    client("RESTORE", "b", 0, client("DUMP", "a"))
    assert field("dump_payload_sanitizations") == "1"

    client.pipeline("CONFIG SET slowlog-log-slower-than 0", "DEBUG SLEEP 0.01")
    assert float(field("slowlog_commands_time_ms_max")) >= 9
    assert int(field("slowlog_commands_count")) > 0 and float(field("slowlog_commands_time_ms_sum")) >= 9

    assert field("total_eviction_exceeded_time") == "0"
    client.do("CONFIG SET maxmemory 1")
    wait_until(lambda: field("current_eviction_exceeded_time") != "0")
    client.do("CONFIG SET maxmemory 0")
    wait_until(lambda: field("current_eviction_exceeded_time") == "0")
    assert field("total_eviction_exceeded_time") != "0"

    replica = new_server(shards=1).client()
    replica("REPLICAOF", "127.0.0.1", server.port)
    wait_until(lambda: client("SET", "a", "x" * 1000) and float(field("instantaneous_output_repl_kbps")) > 0
               and float(info(replica, "stats")["Stats"]["instantaneous_input_repl_kbps"]) > 0)


@pytest.mark.parametrize("lines", [["FLUSHDB x"], ["MULTI", "FLUSHDB x", "EXEC"], ["EVAL \"redis.pcall('swapdb', 0, 99)\" 0"]])
def test_a_command_that_fails_on_every_shard_is_one_error(server, lines):
    client = server.client()
    client("CONFIG", "RESETSTAT")
    client.pipeline(*lines)
    found = info(client)
    assert (found["Stats"]["total_error_replies"], found["Errorstats"]) == ("1", {"errorstat_ERR": "count=1"})


def test_the_error_of_a_script_adds_no_line(client):
    """A sentinel would take such a line for the node's role or record."""
    client("CONFIG", "RESETSTAT")
    for script in "return {err=ARGV[1]}", "return redis.error_reply(ARGV[1])", "error({err=ARGV[1]})":
        client("EVAL", script, 0, "X\r\nacceptor y")
    assert all(line.startswith(b"errorstat_") for line in client("INFO", "errorstats").splitlines()[1:])


def test_only_the_keyspace_section_says_keys(client):
    """As in Redis 8.8.0 and Valkey 9.1.0. Applications search the whole text for it."""
    assert b"keys=" not in client("INFO")
    client("SET", "foo", "bar")
    assert [line[:11] for line in client("INFO").split() if b"keys=" in line] == [b"db0:keys=1,"]


def test_the_main_thread_is_the_busiest_shard(new_server):
    """Redis 8.8.0 has both fields, and alerts use them through redis_exporter."""
    client = new_server(shards=2).client()

    def main_thread():
        cpu = info_dict(client("INFO", "cpu"))
        own = float(cpu["used_cpu_user_main_thread"]) + float(cpu["used_cpu_sys_main_thread"])
        assert float(cpu["used_cpu_user_main_thread"]) <= float(cpu["used_cpu_user"]) + 0.05  # the kernel rounds each
        return own

    before = main_thread()
    client("EVAL", "local start = os.clock() repeat for i = 1, 1e5 do end until os.clock() - start > 0.2", 0)
    wait_until(lambda: main_thread() > before + 0.1)

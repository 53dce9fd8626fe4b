"""db-maxmemory: a database with its own limit behaves like a Redis 8.8 server of that size, beside other databases.
No peer has the directive, so the expected values are those of docs/guides/TENANTS.md."""

import itertools
import random
import subprocess

import pytest

from support import similar_values
from support.databases import KEYS_PER_MIB, MIB, VALUE, client_of, dbstats, is_oom, used, wait_until_within, write
from support.placement import client_on, keys_of
from support.resp import Error, encode, info_dict, info_number as stat
from support.server import program_under_test
from support.wait import wait_for_info, wait_until

LIMIT = 4 * MIB
CACHE, QUEUE = 1, 2
LIMITS = [CACHE, LIMIT, "allkeys-lru", QUEUE, LIMIT, "noeviction"]
SHARDS = pytest.mark.parametrize("shards", [1, 4, 64])


def start(new_server, shards=4, limits=LIMITS, policy="allkeys-lru", maxmemory=24 * MIB, **args):
    """Returns the server, and clients of the databases 0, CACHE and QUEUE."""
    args = {"maxmemory": maxmemory, "maxmemory-policy": policy, "db-maxmemory": limits} | {k.replace("_", "-"): v for k, v in args.items()}
    server = new_server(shards=shards, args=args, tier={})
    return server, *(client_of(server, db) for db in (0, CACHE, QUEUE))


def fill_queue(queue):
    assert write(queue, 5) and is_oom(queue("SET", "more", VALUE))


# ---- the directive

@SHARDS
def test_info_shows_a_client_the_policy_of_its_database(new_server, shards):
    """Symfony's cache with tags refuses to write under an allkeys policy, and Sidekiq warns of any but noeviction."""
    _, *clients = start(new_server, shards, policy="allkeys-lfu")
    assert [info_dict(client("INFO", "memory"))["maxmemory_policy"] for client in clients] == ["allkeys-lfu", "allkeys-lru", "noeviction"]
    replies = clients[0].pipeline("MULTI", ("SELECT", QUEUE), "INFO", "EXEC")
    assert info_dict(replies[-1][-1])["maxmemory_policy"] == "noeviction"


def test_config_set_changes_only_the_databases_that_it_names(new_server):
    _, client, _, _ = start(new_server, 2)
    for value, expected in [("3 1mb volatile-ttl", f"1 {LIMIT} allkeys-lru 2 {LIMIT} noeviction 3 {MIB} volatile-ttl"),
                            ("2 0 0 1kb allkeys-auto 1 0 noeviction", f"0 1024 allkeys-auto 3 {MIB} volatile-ttl"), ("", "")]:
        assert client("CONFIG", "SET", "db-maxmemory", value) == "OK"
        assert client("CONFIG", "GET", "db-maxmemory")[1] == expected.encode()


def test_a_wrong_limit_is_refused_with_the_remedy(new_server):
    _, client, _, _ = start(new_server, 2)
    before = client("CONFIG", "GET", "*maxmemory")
    for name, value, text in [("db-maxmemory", "3 17mb noeviction", "add up to 25mb, but maxmemory is 24mb: lower some of them, or raise"),
                              ("maxmemory", "7mb", "add up to 8mb, but maxmemory is 7mb"),
                              ("db-maxmemory", "16 1mb noeviction", "raise `databases`"),
                              ("db-maxmemory", "1024 1mb noeviction", "from 0 to 1023"),
                              ("db-maxmemory", "3 1mb", "followed by a policy"),
                              ("db-maxmemory", "3 1mb lru", "allkeys-lru"),
                              ("db-maxmemory", "3 much noeviction", "memory value")]:
        assert text in client("CONFIG", "SET", name, value)
    assert client("CONFIG", "GET", "*maxmemory") == before
    assert client("CONFIG", "SET", "db-maxmemory", "3 30mb noeviction", "maxmemory", "40mb") == "OK"
    refused = subprocess.run([program_under_test(), "--port", "0", "--maxmemory", "1mb", "--db-maxmemory", "1", "2mb", "noeviction"],
                             capture_output=True, text=True, timeout=30)
    assert refused.returncode == 1 and "or raise maxmemory" in refused.stdout + refused.stderr


def test_config_rewrite_keeps_the_limits(new_server, tmp_path):
    (path := tmp_path / "basalt.conf").write_text("db-maxmemory 1 1mb noeviction\ndb-maxmemory 2 1mb noeviction\n")
    client = new_server(config_file=path).client()
    assert client.pipeline(("CONFIG", "SET", "db-maxmemory", "1 0 5 2gb allkeys-auto"), "CONFIG REWRITE") == ["OK", "OK"]
    assert [line for line in path.read_text().splitlines() if line.startswith("db-")] == [
        "db-maxmemory 2 1mb noeviction", "db-maxmemory 5 2gb allkeys-auto"]


# ---- one database

@pytest.mark.axes("prefix")
@SHARDS
@pytest.mark.parametrize("prefix", ["k", "{tag}"])
def test_each_database_evicts_or_refuses_by_its_own_policy(new_server, shards, prefix):
    _, other, cache, queue = start(new_server, shards, maxmemory=0)
    assert write(other, 1) == write(cache, 12, prefix) == 0
    refused = write(queue, 5, prefix)
    stats = dbstats(other)
    assert stats[0]["keys"] == KEYS_PER_MIB and stats[QUEUE]["keys"] == 5 * KEYS_PER_MIB - refused
    assert stats[QUEUE]["used_memory"] == pytest.approx(LIMIT, rel=0.03) and stats[QUEUE]["evicted_keys"] == 0
    full = wait_until_within(other, CACHE)
    assert full["used_memory"] > LIMIT * 0.97 and full["keys"] + full["evicted_keys"] == 12 * KEYS_PER_MIB
    assert queue("DEL", *(f"{prefix}{i}" for i in range(50))) == 50 and queue("SET", "more", VALUE) == "OK"


def test_each_policy_evicts_its_own_victims(new_server):
    server, client, _, _ = start(new_server, limits=[1, LIMIT, "allkeys-lfu", 2, LIMIT, "volatile-lru", 3, LIMIT, "allkeys-auto"], policy="noeviction")
    lfu, volatile, auto = (client_of(server, db) for db in (1, 2, 3))
    hot = [f"hot{i}" for i in range(KEYS_PER_MIB)]
    assert write(lfu, 1, "hot") == write(volatile, 1, "hot") == write(auto, 1, "hot") == 0
    for step in range(64):
        for cache in (lfu, auto):
            cache("TOUCH", *hot)
            assert write(cache, 0.25, f"{step}:") == 0
    assert write(volatile, 8, "k", "EX", 1000) == 0
    assert volatile("EXISTS", *hot) == len(hot) and min(lfu("EXISTS", *hot), auto("EXISTS", *hot)) > 0.9 * len(hot)
    assert write(volatile, 5, "lasting") and volatile("EXISTS", *hot) == len(hot)
    assert lfu("OBJECT", "FREQ", "hot0") > 5 and volatile("OBJECT", "IDLETIME", "hot0") < 60
    assert isinstance(lfu("OBJECT", "IDLETIME", "hot0"), Error) and isinstance(volatile("OBJECT", "FREQ", "hot0"), Error)


def test_lowering_a_limit_evicts_only_under_a_policy_that_does(new_server):
    _, client, cache, queue = start(new_server, limits="")
    assert write(cache, 6) == write(queue, 6) == 0
    assert client("CONFIG", "SET", "db-maxmemory", "1 1mb allkeys-random 2 1mb noeviction") == "OK"
    assert wait_until_within(client, CACHE)["used_memory"] > 0.9 * MIB
    assert is_oom(queue("SET", "more", "x")) and queue("DBSIZE") == 6 * KEYS_PER_MIB and queue("GET", "k0") == VALUE
    assert client("CONFIG", "SET", "db-maxmemory", "") == "OK"
    assert write(queue, 7) == write(cache, 7) == 0 and cache("DBSIZE") >= 7 * KEYS_PER_MIB


def test_deleted_values_stop_counting_at_once(new_server):
    _, _, _, queue = start(new_server)
    for deletion in (["UNLINK", "set"], ["FLUSHDB", "ASYNC"]):
        for at in range(0, 1 << 30, 500):
            if is_oom(queue("SADD", "set", *(f"member:{i:040}" for i in range(at, at + 500)))):
                break
        assert queue.pipeline(deletion, ("SET", "large", bytes(3 * MIB)), ("DEL", "large"))[1] == "OK"


def test_a_command_cannot_add_much_more_than_the_limit_allows(new_server):
    _, other, cache, queue = start(new_server)
    assert is_oom(queue("SETRANGE", "k", LIMIT + MIB, "x")) and is_oom(cache("SETRANGE", "k", LIMIT + MIB, "x"))
    assert queue("SETRANGE", "k", 3 * MIB, "x") == other("SETRANGE", "k", 3 * MIB, "x") == 3 * MIB + 1
    assert is_oom(queue("COPY", "k", "copy")) and other("COPY", "k", "copy") == 1


@SHARDS
def test_scripts_and_transactions_stop_at_the_limit_of_the_database_that_they_write_to(new_server, shards):
    _, other, _, queue = start(new_server, shards, maxmemory=0)
    loop = "for i = 1, 1e9 do redis.call('RPUSH', %s, string.rep('x', 4000)) end"
    for client, script, keys in [(queue, loop % "KEYS[i % 2 + 1]", ["a", "b"]), (queue, loop % "'k' .. i", []),
                                 (other, f"redis.call('SELECT', {QUEUE}) " + loop % "'k' .. i", [])]:
        assert "db-maxmemory" in client("EVAL", script, len(keys), *keys) and queue("DBSIZE") == 0
    fill_queue(queue)
    assert "db-maxmemory" in queue("SET", "a", 1) and "db-maxmemory" in other("EVAL", f"redis.call('SELECT', {QUEUE}) return redis.call('SET', 'a', 1)", 0)
    assert queue("EVAL", "redis.call('SELECT', 0) return redis.call('SET', 'a', 1)", 0) == "OK"
    assert is_oom(other.pipeline("MULTI", ("SELECT", QUEUE), "SET a 1", "EXEC")[2]) and queue("EXISTS", "a") == 0


def test_exec_is_judged_by_the_databases_of_its_commands(new_server):
    _, other, cache, queue = start(new_server, policy="noeviction", maxmemory=2 * LIMIT)
    assert other.pipeline("MULTI", ("SELECT", CACHE), "SET k v", "EXEC")[3] == ["OK", "OK"]
    assert cache.pipeline("MULTI", ("SELECT", QUEUE), "SET late v") == ["OK", "QUEUED", "QUEUED"]
    fill_queue(queue)
    assert "OOM" in cache("EXEC")


def test_scripts_of_another_database_stop_at_the_ceiling_of_this_one(new_server):
    """That is 32 MiB above the limit, as for a server of that size, and takes nothing from other limited databases."""
    _, other, cache, queue = start(new_server, maxmemory=6 * LIMIT, policy="noeviction")
    fill_queue(queue)
    script = f"#!lua flags=allow-oom\nredis.call('SET', 'a', 1) redis.call('SELECT', {QUEUE}) redis.call('SET', ARGV[1], ARGV[2])"
    replies = [other("EVAL", script, 0, i, bytes(500_000)) for i in range(100)]
    assert "OOM" in replies[-1] and 31 * MIB < used(other, QUEUE) - LIMIT < 33 * MIB
    assert write(cache, 1) == 0
    grow = "for i = 1, 25 do redis.call('SETRANGE', i, 1e6, 'x') end"
    assert "Nothing was changed" in cache("EVAL", grow, 0), "both together would pass the ceiling of the server"
    assert other.pipeline("SELECT 2", "FLUSHDB SYNC") == ["OK", "OK"] and cache("EVAL", grow, 0) is None


def test_a_write_that_is_larger_than_the_limit_is_refused(new_server):
    _, _, cache, queue = start(new_server)
    assert write(cache, 1) == 0
    for client in (cache, queue):
        assert is_oom(client("SET", "large", bytes(LIMIT + 1))) and is_oom(client("RPUSH", "large", *[bytes(1000)] * 5000))
    assert cache("DBSIZE") == KEYS_PER_MIB


def test_a_write_that_arrives_in_one_read_can_be_larger_than_the_limit(new_server):
    _, _, cache, _ = start(new_server, limits=[CACHE, 10000, "allkeys-lru"])
    assert cache("PING") and is_oom(cache("SET", "large", bytes(11000)))


def test_a_full_database_serves_reads_that_need_memory(new_server):
    _, _, _, queue = start(new_server, maxmemory=0)
    assert queue("MSET", "a", "x" * 300, "b", "x" * 300) == "OK"
    fill_queue(queue)
    assert queue("LCS", "a", "b", "LEN") == 300


@pytest.mark.fails_with_many_shards("the fixed memory of the shards exceeds the test's bound")
def test_move_and_copy_are_checked_against_the_destination(new_server):
    _, other, cache, queue = start(new_server)
    fill_queue(queue)
    assert other("SET", "small", "x") == "OK"
    assert is_oom(other("MOVE", "small", QUEUE)) and is_oom(other("COPY", "small", "copy", "DB", QUEUE)) and other("EXISTS", "small") == 1
    assert write(cache, 6, "c") == 0
    assert other("MOVE", "small", CACHE) == 1
    before = used(other, QUEUE)
    assert queue.pipeline(*(("MOVE", f"k{i}", 0) for i in range(100))) == [1] * 100
    assert before - used(other, QUEUE) == pytest.approx(used(other, 0), rel=0.05) and other("MOVE", "k0", QUEUE) == 1


@pytest.mark.axes("command")
@pytest.mark.parametrize("command", [f"MOVE k# {CACHE}", f"COPY k# k# DB {CACHE}", f"COPY k# copy# DB {CACHE}"])
@pytest.mark.parametrize("shards", [1, 4])
def test_a_cache_evicts_for_a_flood_of_keys_from_another_database(new_server, shards, command):
    _, other, _, _ = start(new_server, shards, [CACHE, MIB, "allkeys-lru"], client_turn_us=1_000_000)
    assert other.pipeline(*(("SETRANGE", f"k{i}", 20_000, "x") for i in range(400))) == [20_001] * 400
    assert other.pipeline(*(command.replace("#", str(i)) for i in range(400))) == [1] * 400


def test_limits_and_counters_stay_with_the_number_in_swapdb(new_server):
    _, other, cache, queue = start(new_server)
    assert write(other, 6) == 0 and queue("GET", "missing") is None
    assert other("SWAPDB", 0, QUEUE) == "OK" and is_oom(queue("SET", "more", "x")) and other("SET", "more", "x") == "OK"
    assert (dbstats(other)[QUEUE]["keys"], dbstats(other)[QUEUE]["keyspace_misses"]) == (6 * KEYS_PER_MIB, 1)
    assert other("SWAPDB", CACHE, QUEUE) == "OK" and queue("SET", "more", "x") == "OK"
    assert wait_until_within(other, CACHE)["evicted_keys"] > KEYS_PER_MIB


NAME_LIST_BYTES = 100 * 52


def add_hashes_with_own_name_lists(client, count):
    """Adds the hashes {0}, {1}, ... Each is the only user of a shared list of names, which is much larger than its values."""
    for n in range(count):
        pairs = [part for field in range(100) for part in (f"{n}:{field:050}", 1)]
        others = [f"{{{n}}}{copy}" for copy in "abc"]  # names are shared once they have been repeated
        client.pipeline(*(("HSET", key, *pairs) for key in (*others, f"{{{n}}}")), ("DEL", *others))


@pytest.mark.parametrize("shards", [4, 64])
def test_shared_field_names_count_for_the_database_of_their_hashes(new_server, shards):
    _, plain, cache, queue = start(new_server, shards, maxmemory=0)
    add_hashes_with_own_name_lists(cache, 200)
    names_bytes = 200 * NAME_LIST_BYTES
    assert names_bytes < used(plain, CACHE) < 1.5 * names_bytes and used(plain, QUEUE) == 0
    assert plain("SWAPDB", CACHE, QUEUE) == "OK"
    assert used(plain, CACHE) == 0 and used(plain, QUEUE) > names_bytes
    queue.pipeline(*(("MOVE", f"{{{n}}}", 0) for n in range(200)))
    assert used(plain, 0) > names_bytes and used(plain, QUEUE) < names_bytes / 4


def test_shared_field_names_do_not_take_a_database_beyond_its_limit(new_server):
    _, plain, cache, _ = start(new_server, 64, maxmemory=0)
    before = stat(plain, "used_memory_dataset")
    add_hashes_with_own_name_lists(cache, 2000)
    wait_until(lambda: stat(plain, "used_memory_dataset") - before < 1.1 * LIMIT)


@pytest.mark.axes("removal")
@pytest.mark.parametrize("removal", [["FLUSHDB ASYNC"], [("DEL", *(f"{{{n}}}" for n in range(400)))], [("MOVE", f"{{{n}}}", 0) for n in range(400)]],
                         ids=["FLUSHDB", "DEL", "MOVE"])
def test_the_names_of_removed_hashes_stop_counting_at_once(new_server, removal):
    """The 400 lists are more than a database shares on one shard."""
    _, plain, _, queue = start(new_server, 1, hz=1)
    add_hashes_with_own_name_lists(queue, 400)
    assert plain("CONFIG", "SET", "db-maxmemory", f"{QUEUE} 1mb noeviction") == "OK"
    wait_until(lambda: is_oom(queue("SET", "k", 1)))
    queue.pipeline(*removal)
    assert write(queue, 0.5) == 0


def test_eviction_stops_when_the_names_of_evicted_hashes_have_made_room(new_server):
    """The lists of the neighbour make the search for unused ones slow."""
    _, plain, cache, _ = start(new_server, 1)
    plain.pipeline(*(("HSET", f"{n}:{copy}", f"a{n}", 1, f"b{n}", 1) for n in range(3000) for copy in range(3)))
    add_hashes_with_own_name_lists(cache, 200)
    assert plain("CONFIG", "SET", "db-maxmemory", f"{CACHE} {used(plain, CACHE) // 2} allkeys-lru") == "OK"
    assert wait_until_within(plain, CACHE)["keys"] > 80


@pytest.mark.own_shards("fills the pool of field names of one shard")
def test_the_names_of_a_neighbour_do_not_stop_a_database_from_sharing_its_own(new_server):
    _, plain, cache, queue = start(new_server, 1)
    add_hashes_with_own_name_lists(cache, 400)
    pairs = [part for field in range(100) for part in (f"{field:050}", 1)]
    queue.pipeline(*(("HSET", n, *pairs) for n in range(100)))
    assert used(plain, QUEUE) < 20 * NAME_LIST_BYTES


def test_hashes_that_grow_field_by_field_are_not_charged_for_their_earlier_names(new_server):
    _, _, _, queue = start(new_server, 16, limits=[QUEUE, MIB, "noeviction"])
    replies = queue.pipeline(*(("HSET", f"user:{n}", f"profile_attribute_{field:03}", field) for n in range(200) for field in range(100)))
    assert not any(map(is_oom, replies))


def test_search_indexes_count_for_database_0(new_server):
    _, client, _, _ = start(new_server, limits=[0, LIMIT, "allkeys-lru"])
    assert client("FT.CREATE", "i", "SCHEMA", "text", "TEXT") == "OK"
    rng = random.Random(0)
    for at in range(0, 6000, 100):
        client.pipeline(*(("HSET", i, "text", " ".join(rng.randbytes(4).hex() for _ in range(30))) for i in range(at, at + 100)))
    stats = wait_until_within(client, 0)
    assert stats["evicted_keys"] and stat(client, "used_memory_dataset") < 0.7 * LIMIT < stats["used_memory"]
    wait_until(lambda: client("FT.SEARCH", "i", "*", "LIMIT", 0, 0)[0] == client("DBSIZE"))


# ---- beside other databases

@SHARDS
def test_others_borrow_what_is_free_but_evict_no_key_of_a_limited_database(new_server, shards):
    _, other, cache, queue = start(new_server, shards, limits=[CACHE, 8 * MIB, "allkeys-lru", QUEUE, 8 * MIB, "noeviction"])
    assert write(cache, 1, "old") == write(queue, 1, "old") == write(other, 40) == 0
    assert used(other, 0) > 18 * MIB
    assert write(cache, 6) == write(queue, 6) == write(other, 20, "more") == 0
    wait_until(lambda: stat(other, "used_memory") <= 24 * MIB)
    assert [(stats["keys"], stats["evicted_keys"]) for db, stats in dbstats(other).items() if db] == [(7 * KEYS_PER_MIB, 0)] * 2


@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["noeviction", "volatile-lru"])
def test_others_borrow_nothing_that_they_could_not_give_back(new_server, policy):
    _, other, cache, queue = start(new_server, policy=policy)
    assert write(other, 20) and 13 * MIB < used(other, 0) < 16 * MIB
    assert stat(other, "mem_reserved_for_databases") == pytest.approx(2 * LIMIT, rel=0.01)
    assert write(queue, 3.5) == write(cache, 8) == 0
    wait_until(lambda: stat(other, "used_memory") <= 24 * MIB * 1.01)
    assert other("DEL", *(f"k{i}" for i in range(100))) == 100 and other("SET", "more", VALUE) == "OK"


@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["allkeys-lru", "volatile-lru", "noeviction"])
def test_others_do_not_pay_for_what_a_lowered_limit_is_about_to_evict(new_server, policy):
    _, other, cache, queue = start(new_server, limits=[CACHE, 20 * MIB, "allkeys-lru", QUEUE, MIB, "noeviction"], policy=policy, maxmemory=28 * MIB)
    assert write(other, 2, "k", "EX", 1000) == write(cache, 20) == 0
    change = ("CONFIG", "SET", "maxmemory", 12 * MIB, "db-maxmemory", f"{CACHE} 2mb allkeys-lru")
    assert queue.pipeline(change, "SET job 1", "SELECT 0", "SET more 1") == ["OK"] * 4
    wait_until_within(other, CACHE)
    assert other("DBSIZE") == 2 * KEYS_PER_MIB + 1


def test_a_new_limit_reserves_no_more_while_the_shards_learn_of_it(new_server):
    server, other, cache, _ = start(new_server, 64, limits="", policy="noeviction")
    assert write(other, 10) == write(cache, 10) == 0
    writers = [server.client() for _ in range(8)]
    for limit in ["11mb noeviction", "0"] * 20:
        for number, writer in enumerate(writers):
            if number == 2:
                cache.send("CONFIG", "SET", "db-maxmemory", f"{CACHE} {limit}")
            writer.send_raw(b"".join(encode("SET", f"w{i}", 1) for i in range(100)))
        assert {writer.reply() for writer in writers for _ in range(100)} == {cache.reply()} == {"OK"}


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_a_deletion_makes_room_at_once_in_a_full_database_without_a_limit(new_server):
    """Each deletion frees less than a shard's slack of 512 KiB, but more than the server allocates meanwhile for its own use.
    The reply of a pop would take as much memory as the pop frees, until it has been sent."""
    _, other, _, _ = start(new_server, limits=[QUEUE, "2036mb", "noeviction"], policy="noeviction", maxmemory=2048 * MIB)
    assert [other("RPUSH", "list", bytes(200_000)) for _ in range(30)][-1] == 30
    numbers = itertools.count()
    while not is_oom(other("SET", next(numbers), VALUE)):
        pass
    assert other("CONFIG", "SET", "maxmemory", 2048 * MIB - 1) == "OK"  # each shard publishes what it has allocated within its slack
    while is_oom(other("SET", "first", "v")):
        assert other("LTRIM", "list", 1, -1) == "OK" and other("EXISTS", "list")
    for i in range(15):
        while not is_oom(other("SET", next(numbers), VALUE)):
            pass
        assert other("LTRIM", "list", 1, -1) == other("SET", f"small{i}", "v") == "OK"


def test_limits_that_add_up_to_maxmemory_can_be_filled(new_server):
    server, other, cache, queue = start(new_server, policy="noeviction", maxmemory=2 * LIMIT)
    assert write(cache, 8) == write(queue, 3.8) == 0 and is_oom(other("SET", "k", "v"))
    assert "leave almost nothing of maxmemory" in server.log_since_start()


def test_a_server_far_above_maxmemory_refuses_writes_to_a_limited_database(new_server):
    """Database 0 has taken all memory before the limit was set."""
    _, other, _, queue = start(new_server, limits="", policy="noeviction")
    assert write(other, 25) and other("CONFIG", "SET", "db-maxmemory", f"{QUEUE} 16mb noeviction") == "OK"
    assert write(queue, 12) and 3 * MIB < used(other, QUEUE) < 5 * MIB
    assert other("FLUSHDB") == "OK" and write(queue, 12) == 0


# ---- replicas and restarts

def test_a_large_backlog_does_not_make_limited_databases_refuse_writes(new_server):
    """Redis 8.8 evicts for its backlog. Here nothing can be evicted for it, so the server exceeds maxmemory, and warns."""
    primary, client, cache, queue = start(new_server, maxmemory=10 * MIB, repl_backlog_size=12 * MIB)
    replica = new_server(shards=1, args={"replicaof": ["127.0.0.1", primary.port]}).client()
    wait_for_info(replica, "replication", "master_link_status", "up")
    assert write(cache, 16) == 0
    wait_until(lambda: stat(client, "used_memory") > 15 * MIB)
    assert write(cache, 8) == write(queue, 3) == 0
    assert "plus repl-backlog-size" in primary.log_since_start()


def test_a_replica_counts_but_follows_its_primary(new_server):
    primary, client, cache, queue = start(new_server)
    _, replica, _, replica_queue = start(new_server, 3, limits=[CACHE, MIB, "allkeys-lru", QUEUE, MIB, "noeviction"], replicaof=["127.0.0.1", primary.port])
    assert write(queue, 3) == 0
    wait_for_info(replica, "replication", "master_link_status", "up")
    assert write(cache, 8) == 0
    keys = wait_until_within(client, CACHE)["keys"]
    wait_until(lambda: dbstats(replica)[CACHE]["keys"] == dbstats(client)[CACHE]["keys"])
    assert keys > 3 * KEYS_PER_MIB and dbstats(replica)[CACHE]["evicted_keys"] == 0
    assert replica("REPLICAOF", "NO", "ONE") == "OK"
    assert wait_until_within(replica, CACHE)["keys"] < 1.1 * KEYS_PER_MIB
    assert replica_queue("DBSIZE") == 3 * KEYS_PER_MIB and is_oom(replica_queue("SET", "more", "x"))


@pytest.mark.axes("appendonly")
@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_a_load_keeps_all_keys_and_what_each_policy_knows_of_them(new_server, appendonly):
    server, client, cache, queue = start(new_server, limits=[CACHE, LIMIT, "allkeys-lfu", QUEUE, LIMIT, "noeviction"], appendonly=appendonly)
    assert write(cache, 3) == write(queue, 3) == 0
    assert cache("RESTORE", "hot", 0, cache("DUMP", "k0"), "FREQ", 100) == "OK"
    assert client("SAVE" if appendonly == "no" else "BGREWRITEAOF")
    wait_until(lambda: not stat(client, "aof_rewrite_in_progress") and not stat(client, "aof_rewrite_scheduled"))
    assert server.terminate() == 0
    server.start(shards=3, args=server.args | {"db-maxmemory": [CACHE, MIB, "allkeys-lfu", QUEUE, MIB, "noeviction"]})
    cache, queue = client_of(server, CACHE), client_of(server, QUEUE)
    assert wait_until_within(cache, CACHE)["keys"] > 0.9 * KEYS_PER_MIB and cache("OBJECT", "FREQ", "hot") >= 98
    assert queue("DBSIZE") == 3 * KEYS_PER_MIB and is_oom(queue("SET", "more", "x"))


@pytest.mark.parametrize("call", ["'SET', i, 'value'", "'ZADD', 'scores', i, i"])
def test_a_load_gives_a_table_or_tree_no_more_room_than_it_had(new_server, call):
    """The size of a table also depends a little on the seed."""
    server, _, _, queue = start(new_server, 1, hash_seed="fixed")
    assert queue.pipeline(("EVAL", f"for i = 0, 11999 do redis.call({call}) end", 0), "SAVE") == [None, "OK"]
    before = used(queue, QUEUE)
    server.kill()
    assert used(server.start().client(), QUEUE) <= before


# ---- cold values

def test_a_database_compresses_its_values_before_it_evicts_or_refuses(new_server):
    limit = similar_values.LIMIT
    server, other, cache, queue = start(new_server, 2, limits=[CACHE, limit, "allkeys-auto", QUEUE, limit, "noeviction"], maxmemory=0,
                                        compression_enabled="yes", compression_min_idle_seconds=3600)
    values = similar_values.records(similar_values.OVERFULL)[:20000]
    similar_values.write(other, values[:1000])
    for number, client in enumerate((cache, queue)):
        similar_values.write(client, values[:similar_values.TRAINED])
        wait_until(lambda: similar_values.stat(client, "compression_dictionaries") > number)  # noqa: B023
        similar_values.write(client, values)
    for _ in range(2):
        for db in (CACHE, QUEUE):
            assert similar_values.has(client_of(server, db), values)
            assert wait_until_within(server.client(), db)["keys"] == len(values)
        assert used(server.client(), 0) > 1000 * 1000
        assert server.client()("SAVE") == "OK" and server.terminate() == 0
        server.start()
    assert stat(server.client(), "used_memory_peak") < 2.5 * limit  # the plain values take 3.3 times one limit


def test_a_database_stays_near_its_limit_after_compression_is_turned_off(new_server):
    _, _, _, queue = start(new_server, 2, limits=[QUEUE, 6 * MIB, "noeviction"], maxmemory=0, compression_enabled="yes", compression_min_idle_seconds=0)
    keys = range(1500)
    assert queue.pipeline(*(("HSET", key, "a", 1, "text", b"%d" % key * 4000) for key in keys)) == [2] * len(keys)
    assert queue("CONFIG", "SET", "compression-enabled", "no") == "OK"
    assert [queue("HDEL", key, "a") for key in keys] == [1] * len(keys) and used(queue, QUEUE) < 8 * MIB


def test_reserved_ram_is_not_lent_through_flash(new_server, flash_dir):
    server = new_server(shards=2, args={"maxmemory": 12 * MIB, "flash-size": "32mb", "db-maxmemory": [QUEUE, 8 * MIB, "noeviction"]} | flash_dir(), tier={})
    other, queue = server.client(), client_of(server, QUEUE)
    similar_values.write(queue, similar_values.noise(7000))
    for at in range(0, 1 << 30, 50):  # the last write that is admitted passes the limit, so it must be small
        if is_oom(other("MSET", *(word for i in range(at, at + 50) for word in (f"{i:050}", 1)))):
            break
    assert used(other, 0) < 4 * MIB and stat(other, "flash_keys") == 0


def start_with_flash(new_server, flash_dir, shards=2, cache_policy="allkeys-auto", **args):
    """CACHE and QUEUE each have an eighth of the RAM, and so of the file."""
    limits = [CACHE, MIB, cache_policy, QUEUE, MIB, "noeviction"]
    return start(new_server, shards, limits, maxmemory=8 * MIB, flash_size="16mb", **flash_dir(), **args)


def batches(values):
    keys = list(values)
    return (keys[at:at + 20] for at in range(0, len(keys), 20))


def write_noise(client, count, prefix="k", *options):
    """Sends SETs of 4 kB that do not compress, and returns the values that were accepted."""
    rng = random.Random(prefix)
    values = {f"{prefix}{i}": rng.randbytes(4000) for i in range(count)}
    replies = [reply for part in batches(values) for reply in client.pipeline(*(("SET", key, values[key], *options) for key in part))]
    assert all(reply == "OK" or is_oom(reply) for reply in replies)
    return {key: value for (key, value), reply in zip(values.items(), replies, strict=True) if reply == "OK"}


def has_all(client, values):
    return all(client("MGET", *keys) == [values[key] for key in keys] for keys in batches(values))


@pytest.mark.parametrize("shards", [1, 4])
def test_a_database_moves_values_to_flash_before_it_evicts_or_refuses(new_server, flash_dir, shards):
    """The cache borrows the idle file. The queue could not give that back, so it stops at its share."""
    _, other, cache, queue = start_with_flash(new_server, flash_dir, shards)
    pages, jobs = write_noise(cache, 1500), write_noise(queue, 1000)
    of_cache, of_queue = wait_until_within(cache, CACHE), dbstats(queue)[QUEUE]
    assert len(pages) == 1500 and has_all(cache, pages) and has_all(queue, jobs) and stat(other, "evicted_keys") == 0
    assert of_cache["flash_bytes"] > 2 * of_cache["flash_share"] and of_queue["flash_share"] == stat(other, "flash_capacity_bytes") // 8
    assert len(jobs) < 1000 and 0.95 < of_queue["flash_bytes"] / of_queue["flash_share"] < 1.25
    wait_until(lambda: cache("GET", "k0") and stat(cache, "flash_read_hits") == (cache("GET", "k0"), stat(cache, "flash_read_hits"))[1])


@pytest.mark.axes("flooded")
@pytest.mark.parametrize("flooded", [0, CACHE])
def test_a_flood_gives_back_the_flash_of_other_databases(new_server, flash_dir, flooded):
    server, other, cache, queue = start_with_flash(new_server, flash_dir)
    flooder, neighbour = (other, cache) if flooded == 0 else (cache, other)
    kept = write_noise(neighbour, 450)
    write_noise(flooder, 5500)
    assert dbstats(other)[flooded]["evicted_keys"] > 0
    jobs = write_noise(queue, 550)
    assert len(jobs) == 550 and wait_until_within(other, QUEUE)["flash_bytes"] > MIB
    write_noise(flooder, 2500, "more")
    assert has_all(neighbour, kept) and has_all(queue, jobs)


@pytest.mark.axes("change")
@pytest.mark.parametrize("change", ["limit", "swap"])
def test_keys_with_a_ttl_borrow_the_idle_file(new_server, flash_dir, change):
    """The keys come under a limit whose share they exceed. Keys without a TTL could not give the space back."""
    _, other, cache, _ = start_with_flash(new_server, flash_dir, cache_policy="volatile-lru")
    pages = write_noise(other, 2000, "k", "EX", 3600)
    assert other(*{"limit": ("CONFIG", "SET", "db-maxmemory", "0 1mb volatile-lru"), "swap": ("SWAPDB", 0, CACHE)}[change]) == "OK"
    client, db = (other, 0) if change == "limit" else (cache, CACHE)
    before = wait_until_within(client, db)
    assert before["keys"] == len(pages) and before["flash_bytes"] > 2 * before["flash_share"]
    assert len(write_noise(client, 1000, "lasting")) < 1000 and dbstats(client)[db]["flash_bytes"] < 1.25 * before["flash_share"]


def test_a_shard_makes_no_room_for_a_database_of_which_it_has_no_keys(new_server, flash_dir):
    """Databases that are 64 apart are looked at together. A stream cannot move to flash."""
    limits = [1, MIB, "noeviction", 65, MIB, "noeviction"]
    server, _, _, _ = start(new_server, 2, limits, databases=66, flash_size="16mb", **flash_dir())
    client, (near,), (far,) = client_on(server, 0), keys_of(0, 2), keys_of(1, 2)
    client.pipeline("SELECT 65", *(("XADD", far, "*", "f", random.Random(0).randbytes(size)) for size in (900_000, 330_000)))
    assert used(client, 65) > MIB + MIB // 8
    assert client.pipeline("SELECT 1", ("SET", near, "a"), ("SETRANGE", near, 1, "b")) == ["OK", "OK", 2]


def test_a_borrower_loses_no_key_that_frees_no_flash(new_server, flash_dir):
    """The cache has more than its share, but may then evict only its sessions, which are in RAM."""
    _, other, cache, _ = start_with_flash(new_server, flash_dir)
    write_noise(cache, 2200)
    assert other("CONFIG", "SET", "db-maxmemory", f"{CACHE} 2mb volatile-lru") == "OK"
    assert cache.pipeline(*(("SET", f"session{i}", 1, "EX", 3600) for i in range(100))) == ["OK"] * 100
    assert len(write_noise(other, 4000)) == 4000
    assert dbstats(other)[0]["evicted_keys"] > 0 and cache("DBSIZE") == 2300


@pytest.mark.parametrize("compression, policy", [("no", "allkeys-auto"), ("yes", "allkeys-auto"), ("no", "noeviction"), ("no", "volatile-lru")])
def test_a_borrower_with_free_ram_gives_back_flash_without_losing_keys(new_server, flash_dir, compression, policy):
    """With its new limit, the cache still has more than its share. The others need about 1 MB of that.
    Its fresh values, which could be compressed, give back no space."""
    _, other, cache, _ = start_with_flash(new_server, flash_dir, compression_enabled=compression)
    pages = write_noise(cache, 2100)
    wait_until_within(cache, CACHE)
    assert other("CONFIG", "SET", "db-maxmemory", f"{CACHE} 3mb {policy} {QUEUE} 0 noeviction") == "OK"
    pages |= write_noise(cache, 150, "fresh")
    before = dbstats(other)[CACHE]["flash_bytes"]
    assert other("CONFIG", "SET", "maxmemory-policy", "noeviction") == "OK" and len(write_noise(other, 3300)) == 3300
    assert dbstats(other)[CACHE]["flash_bytes"] < before and stat(other, "evicted_keys") == 0 and has_all(cache, pages)


@pytest.mark.axes("warm")
@pytest.mark.parametrize("warm", ["no", "yes"])
def test_databases_that_fill_ram_and_flash_fit_after_a_restart(new_server, flash_dir, warm):
    server, other, cache, queue = start_with_flash(new_server, flash_dir, warm_restart=warm)
    for client, count in ((other, 3100), (cache, 600), (queue, 600)):
        assert len(write_noise(client, count)) == count
    assert (warm == "yes" or other("SAVE") == "OK") and server.terminate() == 0
    other = server.start().client()
    assert [wait_until_within(other, db)["keys"] for db in (CACHE, QUEUE)] == [600, 600] and other("DBSIZE") == 3100
    assert client_of(server, QUEUE)("SET", "more", VALUE) == "OK"


@pytest.mark.parametrize("way", ["aof", "base", "sync"])
def test_a_load_takes_no_more_flash_than_the_data_had(new_server, flash_dir, way):
    """Neither the load's buffers nor the RAM that is reserved for a database may push its values out."""
    def start_one():
        return start(new_server, 8, [CACHE, 3 * MIB, "allkeys-lru", QUEUE, 3 * MIB, "noeviction"], "noeviction", 8 * MIB, flash_size="16mb",
                     warm_restart="no", appendonly="yes" if way in ("aof", "base") else "no", **flash_dir())

    server, other, *clients = start_one()
    assert [len(write_noise(client, 900)) for client in clients] == [900, 900]
    before = [wait_until_within(other, db)["flash_bytes"] for db in (CACHE, QUEUE)]
    if way == "sync":
        assert (other := start_one()[1])("REPLICAOF", "127.0.0.1", server.port) == "OK"
        wait_for_info(other, "replication", "master_link_status", "up")
    else:
        assert way == "aof" or "started" in other("BGREWRITEAOF")
        wait_for_info(other, "persistence", "aof_rewrite_in_progress", 0)
        assert server.terminate() == 0
        other = server.start().client()
    for db, flash_bytes in zip((CACHE, QUEUE), before, strict=True):
        assert dbstats(other)[db]["keys"] == 900 and dbstats(other)[db]["flash_bytes"] < flash_bytes + MIB // 4


# ---- usage

@SHARDS
def test_hits_and_misses_are_counted_for_their_database(new_server, shards):
    _, other, cache, queue = start(new_server, shards)
    keys = [f"k{i}" for i in range(20)]
    assert write(cache, 0.04) == write(other, 0.02) == 0  # 10 and 5 keys
    cache("MGET", *keys)
    other.pipeline(*(("GET", key) for key in keys))
    queue("EVAL", "for i = 0, 19 do redis.call('GET', 'k' .. i) end", 0)
    cache("EVAL", "for i = 0, 19 do redis.call('GET', 'k' .. i) end", 0)
    other.pipeline("MULTI", "SELECT 7", "GET a", "GET b", "SELECT 0", "GET k0", "EXEC")
    counts = {db: (stats["keyspace_hits"], stats["keyspace_misses"]) for db, stats in dbstats(other).items()}
    assert counts == {0: (6, 15), CACHE: (20, 20), QUEUE: (0, 20), 7: (0, 2)}
    assert other("CONFIG", "RESETSTAT") == "OK" and cache("GET", "k0") == VALUE
    assert {db: stats["keyspace_hits"] for db, stats in dbstats(other).items()} == {0: 0, CACHE: 1, QUEUE: 0}
    assert "dbstat" not in other("INFO").decode()


def test_a_key_that_is_read_during_a_snapshot_is_not_saved_as_idle(new_server):
    """Its time of use lay after the snapshot's clock, and wrapped around to half a year."""
    server = new_server(shards=1, args={"maxmemory-policy": "allkeys-lru", "rdb-key-save-delay": 100000}, tier={})
    client, keys = server.client(), [f"k{i}" for i in range(100)]
    client("MSET", *(word for key in keys for word in (key, "v")))
    second = client.pipeline("BGSAVE", "TIME")[1][0]
    wait_until(lambda: client("TIME")[0] > second)
    assert client.pipeline(("MGET", *keys), "CONFIG SET rdb-key-save-delay 0")[1] == "OK"
    wait_for_info(client, "persistence", "rdb_bgsave_in_progress", "0")
    server.kill()
    server.start()
    assert max(server.client().pipeline(*(("OBJECT", "IDLETIME", key) for key in keys))) < 1000

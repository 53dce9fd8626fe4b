"""Defining search indexes, and keeping them up to date."""

import threading

import pytest

from support.cluster import create_cluster
from support.pipelines import run
from support.replication import DEBUG, info
from support.resp import Error
from support.search_catalog import CREATE, add_documents, as_dict, index_info
from support.shard_ports import start_with_shard_ports
from support.wait import wait_for_info, wait_until


def found(client, query="@t:{a}"):
    return sorted(run(client, ("FT.SEARCH", "idx", query, "NOCONTENT", "LIMIT", 0, 10000))[0][1:])


def test_errors(client):
    run(client, CREATE, "FT.ALIASADD alias idx")
    for command, text in {
        CREATE: "Index already exists",
        "FT.DROPINDEX no": "Unknown Index name",
        "FT.INFO IDX": "SEARCH_INDEX_NOT_FOUND Index not found: IDX (no such index)",
        "FT.ALTER no SCHEMA ADD x TAG": "SEARCH_INDEX_NOT_FOUND Index not found: no (no such index)",
        "FT.ALTER idx FIELD ADD x TAG": "ALTER must be followed by SCHEMA",
        "FT.ALTER idx SCHEMA DEL x": "Unknown action passed to ALTER SCHEMA",
        "FT.ALTER idx SKIPINITIALSCAN SCHEMA ADD": "No fields provided",
        "FT.DROPINDEX idx KEEPDOCS": "SEARCH_ARG_UNRECOGNIZED Unknown argument",
        "FT.DROPINDEX idx DD 1": "ERR wrong number of arguments for 'ft.dropindex' command",
        "FT.ALIASADD alias idx": "SEARCH_INDEX_EXISTS Alias already exists",
        "FT.ALIASADD idx idx": "SEARCH_ALIAS_CONFLICT Alias conflicts with an existing index name",
        "FT.ALIASUPDATE alias alias": "SEARCH_INDEX_NOT_FOUND Unknown index name (or name is an alias itself)",
        f"FT.ALIASADD {'a' * 1025} idx": "SEARCH_LIMIT_OVER An alias has at most 1024 bytes",
        "FT.ALIASDEL idx": "Alias does not exist",
        "FT._RESTOREIFNX SCHEMA 24 x": "SEARCH_UNSUPPORTED FT._RESTOREIFNX from a client is not supported",
        "FT.SYNUPDATE idx g a b": "SEARCH_UNSUPPORTED FT.SYNUPDATE is not supported",
        "FT.DICTADD k a": "SEARCH_UNSUPPORTED FT.DICTADD is not supported",
        "FT._DROPINDEXIFX idx": "SEARCH_UNSUPPORTED FT._DROPINDEXIFX is not supported",
    }.items():
        assert client.do(command) == text
    assert "Duplicate field" in client.do("FT.ALTER idx SCHEMA ADD t TAG")
    assert all("database other than 0" in reply for reply in client.pipeline("SELECT 1", "FT.DROP idx", "FT.INFO idx", "SELECT 0")[1:3])
    assert (client("FT._LIST"), index_info(client, "alias")["index_name"]) == (["idx"], "idx")


def test_info_adds_up_the_shards(client):
    add_documents(client, 300)
    run(client, "SET doc:string a", "HSET other t a", CREATE)
    index_info(client)
    run(client, "HSET doc:bad n x", "DEL doc:0")
    figures = as_dict(client("FT.INFO", "idx"))
    assert [float(figures[name]) for name in ("num_docs", "hash_indexing_failures", "percent_indexed")] == [299, 1, 1]
    assert as_dict(figures["Index Errors"])["last indexing error key"] == b"doc:bad"
    assert [list(figures).index(name) for name in ("num_docs", "indexing", "cursor_stats")] == [4, 20, 23]  # for node-redis 4


def test_aliases_and_alter(client):
    run(client, "HSET doc:1 x no", "HSET doc:2 x 1", CREATE, "FT.CREATE new SKIPINITIALSCAN PREFIX 2 d doc SCHEMA t TAG", "FT.ALIASADD alias idx")
    assert index_info(client, "alias")["num_docs"] == 2
    run(client, "FT.ALTER alias SCHEMA ADD x NUMERIC")
    assert index_info(client, "alias")["num_docs"] == 1
    run(client, "FT.ALIASUPDATE alias new", "HSET doc:3 t a", "FT.DROPINDEX idx")
    assert index_info(client, "alias")["num_docs"] == 1
    assert client.pipeline("FT.DROPINDEX alias", "FT._LIST", "FT.ALIASDEL alias") == ["OK", [], "Alias does not exist"]


@pytest.mark.parametrize("is_scanned", [False, True])
def test_dropping_deletes_exactly_the_documents(client, is_scanned):
    run(client, "SET doc:string a", "HSET doc:bad n x", "HSET other t a")
    for option, drop, left in [("", "FT.DROPINDEX idx", 300), ("", "FT.DROP idx KEEPDOCS", 300), ('FILTER "@n >= 100"', "FT.DROPINDEX idx DD", 100),
                               ("", 'FT.DROP idx ""', 0), ("TEMPORARY 1000", "FT.DROPINDEX idx", 0)]:
        add_documents(client, 300)
        run(client, "PING" if is_scanned else "MULTI", CREATE.replace("SCHEMA", option + " SCHEMA"))
        assert not is_scanned or index_info(client)
        run(client, drop, "PING" if is_scanned else "EXEC")
        assert client.pipeline("FT._LIST", "DBSIZE") == [[], 3 + left]
    wait_for_info(client, "search", "search_used_memory_indexes", 0)


def test_a_script_defines_and_drops(client):
    script = """redis.call('hset', KEYS[1], 't', 'a'); redis.call('ft.create', 'idx', 'schema', 't', 'tag')
                redis.call('ft.aliasadd', 'alias', 'idx'); redis.call('hset', 'b', 't', 'a')
                return {redis.call('ft.info', 'alias')[10], #redis.call('ft._list'), redis.call('ft.dropindex', 'idx', 'dd')}"""
    assert client.pipeline(("EVAL", script, 1, "a"), "DBSIZE") == [[2, 1, "OK"], 0]


@pytest.mark.parametrize("shards", [1, 3])
def test_deleting_documents_needs_write_access_to_the_prefixes(new_server, shards):
    server = new_server(shards=shards)
    admin, user = server.client(), server.client()
    run(admin, CREATE, "HSET doc:1 t a", "HSET doc:bad n secret", "ACL SETUSER u on nopass +@search +@transaction")
    run(user, "AUTH u x")
    assert user.do("FT.INFO idx").code == "NOPERM" and "secret" in str(index_info(admin))
    for pattern in "%R~*", "~doc:", "~doc:1*", "~doc[:*":
        run(admin, f"ACL SETUSER u resetkeys {pattern}", "ACL LOG RESET")
        assert user.do("FT.DROPINDEX idx DD").code == "NOPERM" and admin.do("ACL LOG")[0][1] == 1
        assert user.pipeline("MULTI", "FT.DROP idx", "EXEC")[2][0].code == "NOPERM"
        assert user.do("FT.CREATE t TEMPORARY 1 PREFIX 1 doc: SCHEMA t TAG").code == "NOPERM"
    run(admin, "ACL SETUSER u %W~d?c*")
    assert (user.do("FT.DROPINDEX idx DD"), admin.do("KEYS *")) == ("OK", [b"doc:bad"])


@pytest.mark.parametrize("shards", [1, 3])
def test_changing_a_definition_needs_read_access_to_the_prefixes(new_server, shards):
    client = new_server(shards=shards).client()
    run(client, CREATE, "FT.ALIASADD alias idx", "ACL SETUSER u on nopass +@all %R~own:* %W~doc:*", "AUTH u x",
        "FT.CREATE own PREFIX 1 own: SCHEMA t TAG", "FT.ALTER own SCHEMA ADD x TAG", "FT.ALIASADD a own", "FT.ALIASUPDATE a own")
    for command in ("FT.CREATE guess PREFIX 2 own: doc: FILTER @n>5 SCHEMA n NUMERIC", "FT.CREATE t TEMPORARY 9 PREFIX 1 doc: SCHEMA t TAG",
                    "FT.CREATE all SCHEMA t TAG", "FT.ALTER alias SCHEMA ADD x TAG", "FT.ALIASADD b idx", "FT.ALIASUPDATE a idx",
                    "FT.ALIASUPDATE alias own", "FT.ALIASDEL alias", "FT.DROPINDEX idx", "FT.CREATE alias PREFIX 1 own: SCHEMA t TAG"):
        replies = client.pipeline(command, ("EVAL", "return redis.pcall(unpack(ARGV))", 0, *command.split()))
        assert [reply[:6] for reply in replies] == ["NOPERM"] * 2, command
    run(client, "FT.ALIASDEL a", "FT.DROPINDEX own")


def test_altering_a_temporary_index_needs_write_access(new_server):
    """It may add keys to those that the index will delete."""
    client = new_server(shards=2).client()
    run(client, "HSET old t a", "FT.CREATE idx TEMPORARY 9000 SKIPINITIALSCAN SCHEMA t TAG", "ACL SETUSER u on nopass +@all %R~*", "AUTH u x")
    reply = client.do("FT.ALTER idx SCHEMA ADD x TAG")
    run(client, "ACL SETUSER u ~*", "FT.DROPINDEX idx")
    assert (reply[:6], client("DBSIZE")) == ("NOPERM", 1)


@pytest.mark.parametrize("asks", [False, True], ids=["dropped at once", "queried"])
@pytest.mark.parametrize("event, is_skipped", [
    (["SWAPDB 0 1", "FT.SEARCH idx *", "SWAPDB 0 1"], True), (["FT.ALTER idx SKIPINITIALSCAN SCHEMA ADD x TAG"], True),
    (["FT.ALTER idx SCHEMA ADD x TAG"], False), (["SAVE", "DEBUG RELOAD NOSAVE"], True)], ids=["swap", "alter without scan", "alter", "load"])
def test_skipped_keys_are_indexed_and_deleted_only_after_a_requested_scan(new_server, event, is_skipped, asks):
    """As measured with RediSearch 8.0.2, except that it also indexes them in a load. key-load-delay pauses the scan, so the last write and the drop are ahead of it."""
    client = new_server(shards=3, args={"enable-debug-command": "yes"}).client()
    add_documents(client, 500, "old:")
    run(client, "FT.CREATE idx SKIPINITIALSCAN SCHEMA t TAG")
    add_documents(client, 500, "new:")
    run(client, "HSET old:0 t b", "DEL new:0", "CONFIG SET key-load-delay -1000", *event, "HSET late t a")
    assert not asks or client.do("FT.SEARCH idx * LIMIT 0 0") == [501 if is_skipped else 1000]
    assert run(client, "FT.DROPINDEX idx DD", "DBSIZE")[1] == (499 if is_skipped else 0)


@pytest.mark.parametrize("event, left", [(["SAVE", "DEBUG RELOAD NOSAVE"], [b"new", b"old"]), (["SWAPDB 0 1"] * 2, [b"old"])], ids=["load", "swap"])
def test_an_expiry_deletes_no_skipped_key(new_server, event, left):
    """RediSearch 8.0.2 indexes them when it loads a snapshot, and then deletes them."""
    client = new_server(shards=3, args={"enable-debug-command": "yes"}).client()
    run(client, "DEBUG PAUSE-CRON 1", "HSET old t a", "FT.CREATE idx TEMPORARY 1 SKIPINITIALSCAN SCHEMA t TAG", "HSET new t a", *event, "DEBUG PAUSE-CRON 0")
    wait_until(lambda: client("FT._LIST") == [])
    assert sorted(client("KEYS", "*")) == left


def test_cursors_have_the_help_that_their_error_names(client):
    assert "FT.CURSOR HELP" in client.do("FT.CURSOR X") and any(line.startswith("READ") for line in client("FT.CURSOR", "HELP"))


def test_a_misspelled_command_is_unknown(new_server):
    client = new_server().client()
    assert client.do("FT.SERCH idx").startswith("ERR unknown command 'FT.SERCH'")
    assert "Unknown command" in client.do("ACL SETUSER u -ft.dropidnex")
    run(client, "ACL SETUSER u +ft.spellcheck -FT.CONFIG|SET -ft.cursor|gc -ft._dropifx")


def test_alter_keeps_the_count_of_documents(client):
    run(client, CREATE)
    add_documents(client, 2000)
    replies = run(client, "MULTI", "DEL doc:0", "FT.ALTER idx SCHEMA ADD x TAG", "FT.ALTER idx SCHEMA ADD y TAG", "FT.INFO idx", "EXEC")[-1]
    assert as_dict(replies[-1])["num_docs"] == 1999


def test_reading_a_cursor_on_any_shard_is_a_use_of_a_temporary_index(new_server):
    """Shard 0 expires an index whose count of uses stands still."""
    server, ports = start_with_shard_ports(new_server)
    add_documents(server.client(), 30)
    cursor = run(ports[1], "FT.CREATE idx TEMPORARY 9000 SCHEMA t TAG", "FT.AGGREGATE idx * WITHCURSOR COUNT 1")[1][1]
    run(ports[1], *[f"FT.CURSOR READ idx {cursor}"] * 20, "FT.SEARCH idx *")
    assert index_info(ports[0])["number_of_uses"] > 20


def test_flushes_drop_the_indexes_of_their_database(client):
    for flush in "FLUSHALL", "FLUSHDB ASYNC":
        assert run(client, CREATE, "FT.ALIASADD alias idx", "SELECT 1", "FLUSHDB", "SELECT 0", "FT._LIST", flush, "FT._LIST")[-3::2] == [["idx"], []]


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.parametrize("flush", [["FLUSHALL"], ["MULTI", "FLUSHDB", "EXEC"]])
def test_a_shard_port_flushes_its_own_keys_and_all_indexes(new_server, flush):
    server, ports = start_with_shard_ports(new_server, args={"appendonly": "yes"})
    add_documents(server.client(), 100)
    run(ports[2], CREATE)
    left = index_info(ports[0])["num_docs"] - ports[1]("DBSIZE")
    run(ports[1], *flush, CREATE.replace("idx", "new"))
    assert [port("FT._LIST") for port in ports] == [["new"]] * 3
    assert 0 < index_info(ports[0], "new")["num_docs"] == left < 100
    server.kill()
    client = server.start().client()
    assert (client("FT._LIST"), index_info(client, "new")["num_docs"]) == (["new"], left)


def test_trimmed_and_imported_slots_reach_the_index(new_server):
    home, other = create_cluster(new_server, primaries=2)
    slot = home("CLUSTER", "KEYSLOT", "b")

    def move(target, first, last, key):
        wait_until(lambda: not isinstance(target("CLUSTER", "MIGRATION", "IMPORT", first, last), Error))
        wait_until(lambda: not isinstance(target("EXISTS", key), Error))

    assert other("CONFIG", "SET", "cluster-allow-replica-migration", "no") == "OK"
    move(home, 8192, 16383, "a")
    client = home.server.client()
    run(client, CREATE, "HSET doc:{b}1 t a", "HSET doc:{b}2 t a")
    move(other, slot, slot, "b")
    assert (other("DEL", "doc:{b}1"), other("HSET", "doc:{b}3", "t", "a"), other("FT._LIST")) == (1, 1, ["idx"])
    move(home, slot, slot, "b")
    wait_until(lambda: found(client) == [b"doc:{b}2", b"doc:{b}3"])
    assert index_info(client)["num_docs"] == 2


def test_limits(new_server):
    client = new_server(shards=1).client()
    for command in "FT.CREATE i{0} PREFIX 1 {0}: SCHEMA t TAG", "FT.ALIASADD a{0} i0":
        *replies, last = client.pipeline(*map(command.format, range(10001)))
        assert set(replies) == {"OK"} and "(10000) reached" in last


@pytest.mark.fails_with_many_shards("each shard has its own copy of search definitions, queries and best rows")
def test_no_more_definitions_are_accepted_than_a_restart_loads(new_server):
    client = new_server(shards=1, args=DEBUG).client()
    prefixes = ["PREFIX", 64, *(f"{n}:".ljust(64_000) for n in range(64))]
    *replies, last = [client("FT.CREATE", n, *prefixes, "SCHEMA", "t", "TAG") for n in range(17)]
    assert set(replies) == {"OK"} and "together" in last
    alter = ("FT.ALTER", 0, "SCHEMA", "ADD", *(word for name in prefixes[2:32] for word in (name, "TAG")))
    assert "together" in client(*alter)
    run(client, "FT.DROPINDEX 1", alter, "SAVE", "DEBUG RELOAD NOSAVE")
    assert len(client("FT._LIST")) == 15


def test_every_kind_of_change_reaches_the_index(new_server):
    client = new_server(shards=4, args=DEBUG | {"appendonly": "yes"}).client()
    run(client, CREATE, "HSET source t a")
    payload = client("DUMP", "source")
    rolled_back = "redis.call('hset', KEYS[1], 't', 'b'); for i = 1, 9 do redis.call('incr', i) end"
    for change in ["HDEL {} t", "HSET {} t b", "UNLINK {} x y", "SET {} a", "RENAME {0} {0}x", "RENAME {} out", "COPY {0} {0}y", "MOVE {} 1",
                   "HGETDEL {} FIELDS 1 t", "HPEXPIRE {} 0 FIELDS 1 t", "PEXPIRE {} 0", "SUNIONSTORE {} none", "SORT none STORE {}",
                   ("RESTORE", "doc:restored", 0, payload), f'EVAL "{rolled_back}" 1 {{}}', ("SWAPDB", 0, 1), ("DEBUG", "RELOAD"), ("DEBUG", "LOADAOF")]:
        add_documents(client, 12)
        found(client)
        run(client, *([change] if isinstance(change, tuple) else (change.format(f"doc:{i}") for i in range(6))))
        assert found(client) == sorted(key for key in client("KEYS", "doc:*") if client("HGET", key, "t") == b"a"), change
        run(client, ("DEL", *client("KEYS", "*")))
    for is_active in 1, 0:
        add_documents(client, 3)
        run(client, f"DEBUG SET-ACTIVE-EXPIRE {is_active}", "PEXPIRE doc:0 20", "HPEXPIRE doc:1 20 FIELDS 1 t")
        wait_until(lambda: not is_active or (info(client, "expired_keys") != "0" and client("DBSIZE") == 2))
        wait_until(lambda: found(client) == [b"doc:2"])


def test_lent_keys_are_not_missed(new_server, long):
    server = new_server(shards=4)
    client, other, done = server.client(), server.client(), threading.Event()
    add_documents(client, 200)
    lend = ("EVAL", "return 1", 100, *(f"doc:{i}" for i in range(100)))

    def keep_lending():
        while not done.is_set():
            other.pipeline(*(command for i in range(10) for command in (f"HINCRBY doc:{i} n 1", lend)))

    thread = threading.Thread(target=keep_lending)
    thread.start()
    try:
        for _ in range(max(1, int(5 * long))):
            run(client, CREATE)
            wait_for_info(client, "search", "search_number_of_active_indexes_indexing", 0)
            assert index_info(client)["num_docs"] == 200
            run(client, "FT.DROPINDEX idx")
    finally:
        done.set()
        thread.join()


def add_texts(client, numbers):
    for start in numbers[::50]:
        run(client, *(("HSET", f"doc:{i}", "t", ",".join(f"{i}x{j}" for j in range(20))) for i in range(start, start + 50)))


def test_eviction_frees_index_memory(new_server):
    client = new_server(shards=3, args={"maxmemory-policy": "allkeys-lru"}).client()
    run(client, CREATE)
    add_texts(client, range(1500))
    index_bytes = int(info(client, "search_used_memory_indexes"))
    limit = int(info(client, "used_memory")) - index_bytes // 8
    run(client, f"CONFIG SET maxmemory {limit}")
    add_texts(client, range(1500, 3000))
    wait_until(lambda: int(info(client, "used_memory")) <= limit)
    figures, keys = run(client, "MULTI", "FT.INFO idx", "DBSIZE", "EXEC")[-1]
    assert 900 < as_dict(figures)["num_docs"] == keys < 1500


@pytest.mark.not_with("compress", reason="measures the memory of values")
def test_results_evict_few_keys(new_server):
    """The limits are taken from the size of the documents, so these begin in RAM."""
    client = new_server(shards=2, args={"maxmemory-policy": "allkeys-lru", "search-timeout": 0, "flash-spill-all": "no"}).client()
    run(client, CREATE, *(("HSET", f"doc:{i}", "n", i, "data", "x" * 20000) for i in range(500)))
    used, load = int(info(client, "used_memory")), "FT.AGGREGATE idx '@n:[0 {}]' LOAD * WITHCURSOR COUNT 1"
    run(client, f"CONFIG SET maxmemory {used + 500_000}")
    first, *_, last, large = client.pipeline(*[load.format(5)] * 100, load.format(500))
    assert first[1] != 0 and last[:10] == large[:10] == "SEARCH_OOM" and client("DBSIZE") > 300
    run(client, f"CONFIG SET maxmemory {used * 3}", load.format(500))


def test_a_full_server_rebuilds_its_index(new_server):
    """Writes are admitted before they are indexed, so the last ones take it over the limit."""
    client = new_server(shards=2, args=DEBUG | {"search-timeout": 0}).client()
    run(client, CREATE)
    add_texts(client, range(1500))
    run(client, "FT.SEARCH idx * LIMIT 0 0")  # waits for the index, so that used_memory includes it
    limit = int(info(client, "used_memory")) * 9 // 10
    assert run(client, f"CONFIG SET maxmemory {limit}", "SAVE", "DEBUG RELOAD NOSAVE", "FT.SEARCH idx * LIMIT 0 0")[-1] == [1500]


def test_a_query_waits_while_eviction_makes_room_for_the_scan(new_server):
    client = new_server(shards=2, args={"maxmemory-policy": "allkeys-lru", "search-timeout": 0}).client()
    empty = int(info(client, "used_memory"))
    run(client, "EVAL \"for i = 1, 5000 do redis.call('hset', 'doc:' .. i, 'data', string.rep('x', 1000)) end\" 0")
    run(client, "MULTI", CREATE, f"CONFIG SET maxmemory {empty + 1_000_000}", "EXEC", "FT.SEARCH idx * LIMIT 0 0")


@pytest.mark.fails_with_many_shards("each shard has its own copy of search definitions, queries and best rows")
@pytest.mark.not_with("flash", reason="measures the server's memory, which includes the buffers of reads")
def test_the_scan_waits_for_memory(new_server):
    client = new_server(shards=3).client()
    add_texts(client, range(3000))
    limit = int(info(client, "used_memory")) + 200_000
    run(client, f"CONFIG SET maxmemory {limit}", CREATE)
    wait_until(lambda: "paused by maxmemory" in as_dict(client("FT.INFO", "idx"))["Index Errors"])
    assert 0 < float(as_dict(client("FT.INFO", "idx"))["percent_indexed"]) < 1
    assert int(info(client, "used_memory")) < limit * 1.04 + 200_000
    run(client, "CONFIG SET maxmemory 0")
    wait_for_info(client, "search", "search_number_of_active_indexes_indexing", 0)
    assert index_info(client)["num_docs"] == 3000

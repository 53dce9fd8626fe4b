"""BLESS. Sources: the documentation, source and tests of Redis 8.12, and RedisShake for the opcode; not compared with a running server."""

import random
import subprocess

import pytest

from support.cluster import create_cluster
from support.failpoints import failpoint_program
from support.guides import code_blocks
from support.placement import keys_of
from support.replication import DEBUG, RawReplica, info, replicate_from
from support.resp import Error
from support.slot_migration import KEYS, start_until, status, wait_for_state  # noqa: F401
from support.wait import wait_for_info, wait_until

ARGS = DEBUG | {"repl-diskless-sync-delay": 0, "shutdown-timeout": 0}
VALUE = random.Random(1).randbytes(2000)
POLICIES = [f"{keys}-{order}" for keys in ("allkeys", "volatile") for order in ("lru", "lfu", "lrm", "random")] + ["volatile-ttl", "allkeys-auto"]


def bless(key):
    return "BLESS", "SET", key, "NO-EVICT"


def blessed(client, count=1000):
    cursor, found = 0, []
    while cursor != b"0":
        cursor, keys = client("BLESS", "SCAN", cursor, "NO-EVICT", "COUNT", count)
        found += [key.decode() for key in keys]
    return sorted(found)


def fill_with_blessed(client, value, batch=20):
    """Returns the keys that were blessed before the first OOM error."""
    keys = []
    for at in range(0, 3000, batch):
        names = [f"b{i}" for i in range(at, at + batch)]
        replies = client.pipeline(*(command for name in names for command in (("SET", name, value), bless(name))))
        keys += [name for name, reply in zip(names, replies[1::2]) if reply == 1]
        if any(isinstance(reply, Error) and reply.code == "OOM" for reply in replies):
            break
    return sorted(keys)


def test_replies_events_and_permissions(new_server):
    server = new_server(shards=2, args={"notify-keyspace-events": "Kg"})
    client, other = server.client(), server.client()
    other("PSUBSCRIBE", "*")
    assert set(client.pipeline(bless("k"), ("BLESS", "GET", "k"), "BLESS CLEAR k NO-EVICT")) == {"ERR no such key"}
    assert set(client.pipeline("BLESS SET k NONE", "BLESS SCAN 0 NONE", "BLESS SCAN 0 NO-EVICT MATCH *")) == {"ERR syntax error"}
    assert "out of range" in client.do("BLESS SCAN 0 NO-EVICT COUNT 0") and client.do("BLESS HELP")
    size = client.pipeline("SET k v", "MEMORY USAGE k", "WATCH k")[1]
    assert client.pipeline(bless("k"), bless("k"), "BLESS GET k", "MEMORY USAGE k", "MULTI", "EXEC") == [1, 0, [b"NO-EVICT"], size, "OK", None]
    assert client.pipeline("MULTI", "BLESS SCAN 0 NO-EVICT", "EXEC")[2] == [[b"0", [b"k"]]]
    assert client.pipeline("BLESS CLEAR k NO-EVICT", "BLESS CLEAR k NO-EVICT", "BLESS GET k") == [1, 0, []]
    assert [other.read()[3] for _ in range(2)] == [b"bless", b"unbless"]
    for rules in "%R~* +@all", "~* +@all -@dangerous":
        client.do(f"ACL SETUSER u reset {rules}")
        assert client("ACL", "DRYRUN", "u", *bless("k")) != "OK" and client.do("ACL DRYRUN u BLESS GET k") == "OK"


def test_a_scan_skips_the_parts_of_the_table_without_marks(new_server):
    client = new_server(shards=3, args=DEBUG).client()
    keys = sorted(f"key:{i}" for i in range(10))
    client.pipeline("DEBUG POPULATE 10", *map(bless, keys), "DEBUG POPULATE 30000")
    assert blessed(client, 3) == keys and client.do("BLESS SCAN 0 NO-EVICT")[0] == b"0"
    assert client.do("BLESS SCAN 0 NO-EVICT COUNT 3")[0] != b"0"


@pytest.mark.axes("has_flash")
@pytest.mark.parametrize("has_flash", [False, True])
def test_the_mark_follows_a_model_in_every_copy(new_server, flash_dir, has_flash):
    flash = flash_dir() | {"flash-size": "8mb", "flash-spill-all": "yes"} if has_flash else {}
    server = new_server(shards=3, args=ARGS | {"appendonly": "yes"} | flash)
    client, replica, rng = server.client(), new_server(shards=2, args=ARGS).client(), random.Random(1)
    payload = client.pipeline("HSETEX h EX 5000 FIELDS 1 f v", "DUMP h", "SADD set a", bless("set"))[1]
    replicate_from(replica, server.port)
    marks = {"set": True}
    for step in range(250):
        a, b = (f"k{i}" for i in rng.sample(range(12), 2))
        writes = [("SET", a, rng.choice([1, "v", "v" * 300, "v" * 5000])), ("RESTORE", a, 0, payload, "REPLACE"), ("SUNIONSTORE", a, "set")]
        choices = [(write, {a: marks.get(a, False)}) for write in writes]
        if a in marks:
            choices += [(bless(a), {a: True})] * 3 + [
                (("BLESS", "CLEAR", a, "NO-EVICT"), {a: False}), (("DEL", a), {a: None}), (("RENAME", a, b), {a: None, b: marks[a]}),
                (("COPY", a, b, "REPLACE"), {b: marks[a]}), (("APPEND", a, "x"), {}), (("EXPIRE", a, 5000), {}), (("PERSIST", a), {})]
        command, changes = rng.choice(choices)
        client(*command)
        marks = {key: mark for key, mark in (marks | changes).items() if mark is not None}
        wanted = sorted(filter(marks.get, marks))
        assert blessed(client) == wanted, command
        if step % 40 == 0:
            wait_until(lambda: blessed(replica) == wanted)
    assert info(client, "sync_full") == "1"
    client.pipeline(*(("MOVE", key, 1) for key in marks), "SWAPDB 0 1")
    for line in "DEBUG LOADAOF", "DEBUG RELOAD", "BGREWRITEAOF":
        assert not isinstance(client.do(line), Error) and blessed(client) == wanted
    wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
    server.kill()
    client = server.start(shards=2).client()
    assert blessed(client) == wanted and info(client, "blessed_keys") == str(len(wanted))
    assert client("FLUSHALL") == "OK" and info(client, "blessed_keys") == "0"


def test_expiry_payloads_merges_and_script_retries(new_server):
    client, (near,), (far,) = new_server(shards=2).client(), keys_of(0, 2), keys_of(1, 2)
    client.pipeline("SET k v", bless("k"), "TDIGEST.CREATE t", bless("t"), "TDIGEST.MERGE t 1 t")
    client.pipeline(("RESTORE", "copy", 0, client("DUMP", "k")), "PEXPIRE k 1")
    wait_for_info(client, "stats", "expired_keys", 1)
    assert client("SET", "k", "v") and blessed(client) == ["t"]
    for size in 1, 100_000:
        client("SET", near, "v" * size)
        for action in "set", "clear":
            script = f"local n = redis.call('bless', '{action}', KEYS[1], 'no-evict') redis.call('get', ARGV[1]) return n -- {size}"
            assert client("EVAL", script, 1, near, far) == 1


def test_the_opcode_precedes_the_type_and_raises_the_version(new_server):
    server = new_server()
    server.kill()
    (file := server.data_dir / "dump.rdb").write_bytes(b"REDIS0017\xfe\0\xf9\x05\xf1\0\1a\1v\0\1b\1v\xff" + bytes(8))
    client = server.start().client()
    assert blessed(client) == ["a"] and client("SAVE") == "OK"
    assert file.read_bytes().startswith(b"REDIS0017") and b"\xf1\0\1a\1v" in file.read_bytes()
    client.pipeline("BLESS CLEAR a NO-EVICT", "SAVE")
    assert file.read_bytes().startswith(b"REDIS0010")


def test_every_policy_finds_the_few_other_keys_and_then_refuses_writes(new_server):
    client, count = new_server(shards=2).client(), 6000
    client("EVAL", "for i = 1, ARGV[1] do redis.call('set', i, 'v', 'ex', 5000) redis.call('bless', 'set', i, 'no-evict') end", 0, count)
    for policy in POLICIES:
        client("CONFIG", "SET", "maxmemory-policy", policy, "maxmemory", "1gb")
        client("CONFIG", "SET", "maxmemory", int(info(client, "used_memory")) + 150_000)
        evicted = info(client, "evicted_keys")
        assert {client("SET", f"other{i}", VALUE * 5, "EX", 9000) for i in range(60)} == {"OK"}, policy
        assert info(client, "evicted_keys") != evicted
        client("CONFIG", "SET", "maxmemory", 1)
        wait_until(lambda: client("DBSIZE") == count and client("SET", 1, "v", "KEEPTTL").startswith("OOM"))
        assert info(client, "blessed_keys") == str(count)
    assert client.do("BLESS CLEAR 1 NO-EVICT") == 1
    wait_until(lambda: client("DBSIZE") == count - 1)


def test_a_pipeline_of_new_blessed_keys_stays_near_maxmemory(new_server):
    client = new_server(shards=3, args={"maxmemory": "4mb", "maxmemory-policy": "allkeys-lru"}).client()
    assert fill_with_blessed(client, VALUE * 2, batch=3000) == blessed(client)
    assert 2 << 20 < int(info(client, "used_memory_dataset")) < 6 << 20


@pytest.mark.own_shards("needs a flash file that is too small for 64 shards")
@pytest.mark.axes("device")
@pytest.mark.parametrize("device", ["full", "broken"])
def test_flash_takes_blessed_values_and_drops_none(new_server, flash_dir, device):
    args = DEBUG | flash_dir() | {"flash-size": "8mb", "maxmemory": "4mb", "maxmemory-policy": "allkeys-lru"}
    server = new_server(shards=2, args=args, program=failpoint_program())
    client, value = server.client(), random.Random(1).randbytes(16000)
    client.pipeline(*(("SET", i, value) for i in range(300)))
    if device == "broken":
        assert client.do("DEBUG FAILPOINT direct_write erofs") == "OK"
    keys = fill_with_blessed(client, value)
    assert (400 if device == "full" else 50) < len(keys) < 900 and int(info(client, "evicted_keys")) >= 300
    if device == "full":
        assert server.terminate() == 0
        client = server.start().client()
        wait_until(lambda: "DB loaded from flash" in server.log_since_start())
    assert blessed(client) == keys and all(client("GET", key) == value for key in keys)


@pytest.mark.parametrize("options", [(), ("version", "9.1.0"), ("capa", "rdb-channel-repl")], ids=["redis-7", "valkey", "redis-8"])
def test_an_older_replica_stops_the_write_or_is_refused(new_server, options):
    server = new_server(shards=2, args=ARGS | {"repl-redis8-version": "8.8"})
    client, replica = server.client(), RawReplica(server, options=options)
    replica.ack()
    wait_until(lambda: "cannot apply 'bless|set'" in client(*bless("k")))
    assert "cannot apply" in client("EVAL", "redis.call('set', 'k', 1) redis.call('bless', 'set', 'k', 'no-evict')", 0)
    assert client.pipeline("MULTI", bless("k"), "EXEC")[2].code == "EXECABORT"
    assert replica.writes(client) == ["SELECT 0", "SET k 1"]
    replica.close()
    wait_until(lambda: client(*bless("k")) == 1)
    assert client("WAIT", 1, 1) == 0
    wait_until(lambda: int(info(client, "master_repl_offset")) > replica.offset + 40)
    refused = RawReplica(server, replica.replid, replica.offset + 1, options)
    assert "need Basalt or Redis 8.12" in refused.reply
    refused.close()
    wait_until(lambda: server.log().count(" lost") == 2)
    assert client("PING") and "If it cannot load" not in server.log()


def test_a_pinned_level_lets_a_disconnected_older_replica_return(new_server):
    server = new_server(shards=2, args=ARGS)
    client = server.client()
    payload = client.pipeline("SET k v", bless("k"), "SADDEX s EX 99 MEMBERS 1 a", "DUMP s")[-1]
    assert client.pipeline("CONFIG SET repl-feature-level 8.8", "BLESS CLEAR k NO-EVICT", "SPERSIST s MEMBERS 1 a") == ["OK", 1, [1]]
    (old := RawReplica(server)).close()
    wait_until(lambda: client.pipeline("BLESS CLEAR k NO-EVICT", "SPERSIST s MEMBERS 1 a") == [0, [-1]])
    for write in bless("k"), ("SEXPIRE", "s", 99, "MEMBERS", 1, "a"), ("RESTORE", "t", 0, payload), ("CMS.INITBYDIM", "c", 9, 9, "CELL_SIZE", 1):
        replies = client.pipeline(write, ("EVAL", "return redis.call(unpack(ARGV))", 0, *write), "MULTI", write, "EXEC")
        assert all("repl-feature-level does not allow" in replies[i] for i in (0, 1, 3))
    assert "CONTINUE" in RawReplica(server, old.replid, old.offset + 1).reply
    assert RawReplica(server).rdb


@pytest.mark.parametrize("shards", [1, 4])
def test_copy_adds_a_mark_only_for_a_user_who_may_bless_the_destination(new_server, shards):
    server = new_server(shards=shards, args=ARGS | {"appendonly": "yes"})
    admin, tenant, replica = server.client(), server.client(), new_server(args=ARGS | {"repl-feature-level": "8.8"}).client()
    replicate_from(replica, server.port)
    admin.pipeline("MSET k v kept v", bless("k"), bless("kept"), "ACL SETUSER u on nopass ~* +@all -bless (+bless ~own)")
    assert tenant.pipeline("AUTH u any", "COPY k own", "COPY k kept REPLACE") == ["OK", 1, 1]
    for tag in "{k}", "{a}", "{b}", "{c}":
        tenant.pipeline(f"COPY k {tag}1", ("EVAL", f"redis.call('COPY', 'k', '{tag}2')", 0),
                        "MULTI", f"COPY k {tag}3", "GET a", "GET b", "EXEC", "MULTI", f"COPY k {tag}4", "KEYS *", "EXEC")
    wait_until(lambda: replica("DBSIZE") == 19)
    assert blessed(admin) == blessed(replica) == ["k", "kept", "own"]
    assert admin("DEBUG", "LOADAOF") == "OK" and blessed(admin) == ["k", "kept", "own"]


def test_exec_checks_for_older_replicas_again(new_server):
    server = new_server(args=ARGS)
    client, other = server.client(), server.client()
    client.pipeline("MULTI", "SET k v", bless("k"))
    _replica = RawReplica(server)
    wait_until(lambda: "cannot apply" in other(*bless("none")))
    assert "cannot apply" in client("EXEC") and client("DBSIZE") == 0


@pytest.mark.parametrize("was_refused", [False, True])
def test_the_full_sync_of_an_older_replica_stops_the_write_unless_the_last_was_refused(new_server, was_refused):
    server = new_server(shards=1, args=ARGS)
    client = server.client()
    client.pipeline("SET k v", bless("k"))
    assert not was_refused or "need Basalt or" in RawReplica(server).reply
    client.pipeline("BLESS CLEAR k NO-EVICT", "CONFIG SET rdb-key-save-delay 100000000")
    replica = RawReplica(server, wait=False)
    wait_until(lambda: server.log().count("Starting a snapshot") == 1 + was_refused)
    wait_until(lambda: ("cannot apply" in client(*bless("none"))) != was_refused)
    client.do("CONFIG SET rdb-key-save-delay 0")
    replica.read_reply()
    wait_until(lambda: "cannot apply" in client(*bless("none")))


def test_redis_8_12_gets_the_mark_and_an_older_replica_in_a_chain_does_not(new_server):
    server, middle = new_server(shards=2, args=ARGS | {"repl-redis8-version": "8.12"}), new_server(args=ARGS)
    client = server.client()
    replicate_from(middle.client(), server.port)
    new, old = RawReplica(server, options=("capa", "rdb-channel-repl")), RawReplica(middle)
    assert client.pipeline("SET k v", bless("k")) == ["OK", 1]
    assert new.rdb.startswith(b"REDIS0017") and new.writes(client)[-1] == "BLESS SET k NO-EVICT"
    assert b"BLESS" not in old.file.read()
    wait_until(lambda: "need Basalt or" in middle.log())


def test_the_script_of_the_migration_guide_leaves_a_snapshot_for_older_servers(new_server):
    client = (server := new_server(shards=2)).client()
    client.pipeline(("MSET", *range(3000)), *map(bless, range(0, 3000, 100)), "SADD plain 1", "SADDEX small EX 999 MEMBERS 1 a",
                    ("SADDEX", "large", "EX", 999, "MEMBERS", 2500, *range(2500)), "SAVE")
    assert (server.data_dir / "dump.rdb").read_bytes().startswith(b"REDIS0017")
    (script,) = code_blocks("MIGRATION.md", "Removing member TTLs and BLESS marks")
    subprocess.run(["sh", "-ec", script.replace("6379", str(server.port))], check=True, timeout=30)
    assert client.pipeline("DBSIZE", "SCARD large", "SAVE") == [1503, 2500, "OK"]
    assert (server.data_dir / "dump.rdb").read_bytes().startswith(b"REDIS0010")


def test_both_kinds_of_migration_keep_the_mark(new_server, start_until):
    source, dest = create_cluster(new_server, 2)
    source.client.pipeline("RPUSH {b}list a", bless("{b}list"), "MSET {c}1 v {c}2 v {c}3 v", bless("{c}1"), bless("{c}3"))
    assert dest("CONFIG", "SET", "repl-feature-level", "8.8") == "OK"  # it limits only clients
    gate = start_until(source, dest, "SNAPSHOT-EOF")
    assert source(*bless(KEYS[0])) == 1
    gate.opened.set()
    wait_for_state(dest, "completed")
    dest("CONFIG", "SET", "repl-feature-level", "auto")
    assert dest("CLUSTER", "SETSLOT", dest("CLUSTER", "KEYSLOT", "c"), "IMPORTING", source.id) == "OK"
    dest.client.pipeline("ASKING", "SET {c}3 other")
    assert "BUSYKEY" in source("MIGRATE", "127.0.0.1", dest.server.port, "", 0, 30000, "KEYS", "{c}1", "{c}2", "{c}3")
    assert blessed(dest) == sorted([KEYS[0], "{b}list", "{c}1"])


@pytest.mark.parametrize("policy, error", [("volatile-ttl", "evicted or expired a blessed key"), ("noeviction", "OOM")])
def test_migrate_keeps_a_blessed_key_that_a_full_target_has_not_marked(new_server, policy, error):
    """Basalt's own rule (cmd_bless.c). The RESTORE commands fill the target before the first BLESS arrives."""
    source, target = new_server().client(), (server := new_server()).client()
    keys = [f"k{i:03}" for i in range(900)]
    marked = keys[::3]
    source.pipeline(*(("SET", key, VALUE, "EX", 999) for key in keys), *map(bless, marked))
    assert target("CONFIG", "SET", "maxmemory-policy", policy, "maxmemory", int(info(target, "used_memory")) + 800_000) == "OK"
    migrate = "MIGRATE", "127.0.0.1", server.port, "", 0, 30000, "REPLACE", "KEYS", *keys
    reply = source(*migrate)
    assert sorted(blessed(source) + blessed(target)) == marked
    assert error in reply
    assert target("CONFIG", "SET", "maxmemory", 0) == source(*migrate) == "OK"
    assert blessed(target) == marked and source("DBSIZE") == 0


def test_migrate_drops_the_mark_if_the_target_forbids_bless(new_server):
    source, target = new_server().client(), (server := new_server()).client()
    for key, restriction in ("a", "CONFIG SET repl-feature-level 8.8"), ("b", "ACL SETUSER default -bless|set"):
        assert target(*restriction.split()) == "OK"
        assert source.pipeline(("SET", key, "v"), bless(key), ("MIGRATE", "127.0.0.1", server.port, key, 0, 30000), "DBSIZE") == ["OK", 1, "OK", 0]
        assert target("BLESS", "GET", key) == []


def test_slots_with_blessed_keys_do_not_move_to_redis_8_8(new_server, start_until):
    """Without its capability, the destination is taken for that version."""
    source, dest = create_cluster(new_server, 2)
    source.client.pipeline("SET {b}k v", bless("{b}k"))
    gate = start_until(source, dest, "basalt-0.2")
    gate.edit = lambda data: data.replace(b"basalt-0.2", b"other-capa")
    gate.opened.set()
    wait_until(lambda: "needs Basalt, or" in status(source).get("last_error", ""))
    assert blessed(source) == ["{b}k"]


def test_a_user_without_scan_cannot_list_blessed_keys(new_server):
    """Rules that were written to hide the names of keys before BLESS existed must go on hiding them."""
    client = new_server(shards=1).client()
    client.pipeline("ACL SETUSER u on nopass +@all -scan -keys ~own:*", "AUTH u x")
    assert client.do("BLESS SCAN 0 NO-EVICT").endswith("which also needs 'scan'")

"""A clean shutdown saves only keys and hot values, and the next start takes the rest from the flash file."""

import fcntl
import hashlib
import random
import shutil
import socket
import tempfile

import pytest

from support.cluster import Node, meet, replicate as replicate_node
from support.failpoints import failpoint_program, hits
from support.matrix import BACKENDS
from support.placement import client_on
from support.replication import info
from support.resp import Error
from support.server import ROOT, tool
from support.wait import wait_for_info, wait_until

ARGS = {"flash-dir": ".", "flash-size": "16mb", "flash-spill-all": "yes", "enable-debug-command": "yes"}
AOF = {"appendonly": "yes"}
KEYS = range(200)
STUB_TYPE = b"\xc7"


@pytest.fixture
def disk():
    """A directory with direct I/O, which the system's temporary one may lack."""
    with tempfile.TemporaryDirectory(prefix="flash-", dir=ROOT / "build") as path:
        yield path


@pytest.fixture
def new_server(disk, new_server):
    return lambda **options: new_server(data_dir=tempfile.mkdtemp(dir=disk), **options)


def value(key, version):
    return hashlib.shake_128(b"%d:%d" % (key, version)).digest(1000)


def write(client, version=0, keys=KEYS):
    for at in range(0, len(keys), 100):
        assert client("MSET", *(x for key in keys[at:at + 100] for x in (key, value(key, version)))) == "OK"


def has(client, version=0, keys=KEYS):
    parts = (keys[at:at + 100] for at in range(0, len(keys), 100))
    return all(client("MGET", *part) == [value(key, version) for key in part] for part in parts)


def filled(new_server, args=None, shards=2, **options):
    server = new_server(shards=shards, args=ARGS | (args or {}), **options)
    client = server.client()
    write(client)
    wait_for_info(client, "flash", "flash_keys", len(KEYS))
    return server, client


def start(server, is_warm=True, **changes):
    client = server.start(**changes).client()
    wait_until(lambda: "ready to accept" in server.log_since_start().lower())
    assert ("DB loaded from flash" in server.log_since_start()) == is_warm, server.log()
    assert not keys_file(server).exists()
    return client


def restart(server, is_warm=True, **changes):
    assert server.terminate() == 0
    return start(server, is_warm, **changes)


def refusal(server, args=None, **changes):
    """The log of a start that must fail. The changes last only for that start."""
    before = dict(server.args), server.shards
    assert server.start(wait=False, args=args or {}, **changes).wait_for_exit() == 1, server.log()
    server.args, server.shards = before
    return server.log_since_start()


def keys_file(server):
    return server.data_dir / "basalt.keys"


def test_everything_returns_with_any_shard_count(new_server):
    server, client = filled(new_server)
    many = " ".join(f"{i} m{i}" for i in range(200))
    for line in ["SELECT 1", "HSET h a 1", "HSET h2 a 2", "HSET h3 a 3", f"HSET table {many}", "SADD ints 1 2", f"SADD s {many}",
                 f"ZADD z {many}", "RPUSH l a b", "JSON.SET j $ [1]", "XADD x 1-1 a b", "SET ttl v PXAT 99999999999999", "SWAPDB 1 2",
                 "SELECT 0", "FT.CREATE idx PREFIX 1 doc: SCHEMA t TEXT", "HSET doc:1 t hello"]:
        assert not isinstance(client.do(line), Error), line
    assert client("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 7 end)") == b"lib"

    def state():
        return client.pipeline(("DEBUG", "DIGEST"), ("INFO", "keysizes"), ("FCALL", "f", 0), ("SELECT", 2), ("PEXPIRETIME", "ttl"),
                               ("SMEMBERS", "s"), ("SELECT", 0)), info(client, "rdb_changes_since_last_save")

    before = state()
    for shards, args in ((2, {}), (5, {"flash-size": "64mb"}), (1, {"databases": 3})):
        client = restart(server, shards=shards, args=args)
        assert int(info(client, "flash_keys")) > len(KEYS)
        assert int(info(client, "flash_spills")) <= 1  # the document, until its index is defined
        assert state() == before
        wait_until(lambda: client("FT.SEARCH", "idx", "hello", "NOCONTENT") == [1, b"doc:1"])
    assert has(client)


def test_a_key_expires_across_the_restart(new_server):
    server, client = filled(new_server)
    client.pipeline(("DEBUG", "SET-ACTIVE-EXPIRE", 0), ("PEXPIRE", 0, 1))
    client = restart(server)
    wait_until(lambda: client("DBSIZE") == len(KEYS) - 1)


def test_nothing_stale_after_a_crash_or_nosave(new_server):
    server, client = filled(new_server)
    server.terminate()
    old = keys_file(server).read_bytes()
    assert start(server)("DEL", 0) == 1
    server.kill()
    keys_file(server).write_bytes(old)
    client = start(server, is_warm=False)
    assert client("DBSIZE") == 0
    write(client)
    client.send("SHUTDOWN", "NOSAVE")
    server.wait_for_exit()
    assert start(server, is_warm=False)("DBSIZE") == 0


def test_a_keys_file_counts_only_for_the_next_start(new_server):
    server, client = filled(new_server)
    server.terminate()
    old = keys_file(server).read_bytes()
    start(server)("DEL", 0)
    server.terminate()
    new = keys_file(server).read_bytes()
    keys_file(server).write_bytes(old)
    assert "not from the last shutdown" in refusal(server)
    keys_file(server).unlink()
    start(server, is_warm=False)
    server.kill()
    keys_file(server).write_bytes(new)
    assert start(server, is_warm=False)("DBSIZE") == 0


@pytest.mark.own_shards("needs a flash file that is too small for 64 shards")
def test_failed_starts_keep_the_only_copy(new_server):
    server, client = filled(new_server, {"flash-size": "70mb"})
    client("SWAPDB", 0, 5)
    server.terminate()
    assert "flash-size of at least 70mb" in refusal(server, {"flash-size": "8mb"})
    assert "or fewer shards" in refusal(server, shards=70)
    assert "at least 6 databases" in refusal(server, {"databases": 5})
    assert "previous values of dir" in refusal(server, AOF)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        refusal(server, {"port": taken.getsockname()[1]})
    client = start(server)
    client("SELECT", 5)
    assert has(client)


@pytest.mark.own_shards("its data makes a long task only on few shards")
@pytest.mark.axes("stop")
@pytest.mark.parametrize("stop", ["kill", "terminate"])
def test_an_interrupted_load_that_has_spilled_is_repeated(new_server, stop):
    server, client = filled(new_server)
    hot = range(1000, 3000)
    write(restart(server, args={"flash-spill-all": "no"}), keys=hot)
    server.terminate()
    server.start(wait=False, args={"maxmemory": 1, "key-load-delay": 2000})
    wait_until(lambda: "RDB age" in server.log_since_start())
    client = server.client()
    wait_until(lambda: info(client, "flash_written_bytes") != "0")
    assert info(client, "loading") == "1"
    getattr(server, stop)()
    client = start(server, args={"maxmemory": 0, "key-load-delay": 0})
    assert has(client) and has(client, keys=hot)


@pytest.mark.own_shards("needs a flash file that is too small for 64 shards")
def test_the_final_snapshot_is_still_written(new_server):
    server, client = filled(new_server, {"save": "3600 1"})
    assert info(restart(server), "rdb_changes_since_last_save") == "0"
    server.kill()
    assert has(start(server, is_warm=False))
    assert has(restart(server, is_warm=False, args={"flash-size": "8mb"}))
    assert "No warm start" in server.log_since_start()


def test_the_operators_snapshot_replaces_saved_data(new_server):
    server, client = filled(new_server)
    dump = server.data_dir / "dump.rdb"
    client("SAVE")
    backup = dump.read_bytes()
    write(client, 1)
    client("SAVE")
    server.terminate()
    dump.write_bytes(backup)
    assert has(start(server, is_warm=False))
    server.terminate()
    dump.unlink()
    assert start(server, is_warm=False)("DBSIZE") == 0


@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["everysec", "always"])
def test_the_aof_is_continued_without_a_replay(new_server, policy):
    server, client = filled(new_server, AOF | {"appendfsync": policy})
    for count, shards in enumerate((2, 3, 1), 1):
        if shards == 3:
            client("BGREWRITEAOF")
            wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
        assert client("INCR", "n") == count
        client = restart(server, shards=shards)
        assert "0 AOF commands" in server.log_since_start() and has(client)
    assert client("INCR", "n") == 4
    server.kill()
    client = start(server, is_warm=False)
    assert has(client) and client("GET", "n") == b"4"


def test_a_changed_aof_wins(new_server):
    server, client = filled(new_server, AOF)
    server.terminate()
    server.args = dict(AOF)
    write(server.start().client(), 1)
    client = restart(server, is_warm=False, args=ARGS)
    assert has(client, 1)
    client("EVAL", "redis.set_repl(redis.REPL_NONE) redis.call('DEL', KEYS[1])", 1, 0)
    assert has(restart(server, is_warm=False), 1)
    server.terminate()
    shutil.rmtree(server.data_dir / "appendonlydir")
    assert start(server, is_warm=False)("DBSIZE") == 0


def test_a_damaged_keys_file_is_refused(new_server, tiered):
    server, client = filled(new_server, {"rdbchecksum": "no", "load-error-behavior": "skip"})
    client("SET", "victim", value(0, 0))
    server.terminate()
    intact = keys_file(server).read_bytes()
    body = intact.index(STUB_TYPE + b"\x06victim") + 8
    for at in [body + i for i in tiered((-1, 1, 7, 8, 9), range(-40, 40))] + [len(intact) - 1]:
        keys_file(server).write_bytes(intact[:at] + bytes([intact[at] ^ 0xff]) + intact[at + 1:])
        assert "delete the file" in refusal(server, shards=2 + at % 2)
    keys_file(server).write_bytes(intact)
    tool("--check-rdb", keys_file(server), code=1)
    client = start(server)
    assert has(client)
    client("DEBUG", "SET-SKIP-CHECKSUM-VALIDATION", 1)
    assert "Bad data format" in client("RESTORE", "k", 0, STUB_TYPE + intact[body:body + 10] + b"\x0a\0" + bytes(8))
    server.kill()
    (server.data_dir / "dump.rdb").write_bytes(intact)
    assert "is of type 199" in refusal(server)


@pytest.mark.parametrize("point, action", [("direct_write", "eio"), ("flash_fsync", "eio"), ("keys_write", "enospc"), ("keys_write", "hang")])
def test_a_bad_device_at_the_shutdown_leaves_the_aof(new_server, point, action):
    server, client = filled(new_server, AOF, program=failpoint_program())
    assert client("DEBUG", "FAILPOINT", point, action) == "OK"
    write(client, 1)
    client("CONFIG", "SET", "disk-stall-timeout", 1000 if action == "hang" else 0)
    assert server.terminate() == (action == "hang")
    assert has(start(server, is_warm=False), 1)


@pytest.mark.axes("point", "save")
@pytest.mark.parametrize("point, save", [("manifest_open", ""), ("base_write", ""), ("base_write", "3600 1"), ("base_fsync", ""), ("increment_fsync", "")])
def test_a_backup_whose_disk_hangs_costs_no_data(new_server, point, save):
    server, client = filled(new_server, {"save": save}, program=failpoint_program())
    assert client("DEBUG", "FAILPOINT", point, "hang") == "OK"
    (operator := server.client()).send("BACKUP", "START")
    if point == "increment_fsync":
        wait_until(lambda: "incrementing" in str(client("BACKUP", "STATUS")))
        operator.send("BACKUP", "SEAL")
    wait_until(lambda: hits(client, point) > 0)
    assert has(client := restart(server))
    assert client("BACKUP", "START") == "OK"


@pytest.mark.axes("point", "option")
@pytest.mark.parametrize("point, option", [("snapshot_write", "NOW"), ("snapshot_fsync", "NOW"), ("snapshot_write", "FORCE")])
def test_a_hanging_bgsave_costs_no_data_without_force(new_server, point, option):
    server, _ = filled(new_server, program=failpoint_program())
    client = client_on(server, 0)  # the other shards close their clients while the shutdown waits
    client.pipeline(f"DEBUG FAILPOINT {point} hang", "BGSAVE")
    wait_until(lambda: hits(client, point) > 0)
    write(client, 1)
    assert client("CONFIG", "SET", "disk-stall-timeout", 1000) == "OK"
    (operator := server.client()).send("SHUTDOWN", option)
    wait_until(lambda: "for the stalled file operation" in server.log())
    if option == "FORCE":
        assert server.wait_for_exit() == 1
        return
    assert "The shutdown waits" in server.log()
    client.send("DEBUG", "FAILPOINT", point, "off")
    assert server.wait_for_exit() == 0 and has(start(server), 1)
    operator.close()


@pytest.mark.axes("args")
@pytest.mark.parametrize("args", [{}, AOF], ids=["none", "aof"])
def test_a_restart_repairs_unreadable_values_if_it_can(new_server, args):
    server, _ = filled(new_server, args)
    server.terminate()
    with open(server.data_dir / "basalt.flash", "r+b") as file:
        file.seek(file.read().index(value(0, 0)))
        file.write(b"damage")
    assert start(server)("GET", 0).code == "IOERR"
    assert has(restart(server, is_warm=not args), keys=KEYS if args else KEYS[1:])


def test_nothing_is_served_unless_the_token_is_cleared(new_server, monkeypatch):
    server, _ = filled(new_server, AOF, program=failpoint_program())
    server.terminate()
    with monkeypatch.context() as patch:
        patch.setenv("BASALT_FAILPOINT", "flash_fsync eio")
        assert "the flash file cannot be written" in refusal(server)
    assert has(start(server, is_warm=False))


@pytest.mark.own_shards("needs a flash file that is too small for 64 shards")
def test_more_shards_collect_a_file_with_few_free_regions(new_server):
    """Each region then has records of all shards, which outnumber the free regions. The records name a swapped database."""
    server = new_server(shards=1, args=ARGS | {"flash-size": "6mb"})
    client, keys, rng = server.client(), range(2500), random.Random(1)

    def overwrite(chosen):
        write(client, keys=chosen)
        wait_for_info(client, "flash", "flash_keys", client("DBSIZE"))

    client("SELECT", 1)
    overwrite(keys)
    while info(client, "flash_collections") == "0":
        overwrite(rng.sample(keys, 300))
    client("SWAPDB", 0, 1)
    client = restart(server, shards=6)
    overwrite(range(len(keys), len(keys) + 500))
    assert has(client, keys=range(len(keys) + 500))


@pytest.mark.axes("args")
@pytest.mark.parametrize("args", [{}, AOF, {"save": "3600 1"}, {"min-replicas-to-ack": 1, "min-replicas-ack-timeout": 20000}],
                         ids=["none", "aof", "save", "acks"])
def test_both_roles_resynchronize_partially(new_server, args):
    primary = new_server(shards=2, args=ARGS | args)
    replica = new_server(shards=2, args=ARGS | args | {"replicaof": ["127.0.0.1", primary.port]})

    def replicate(version, full_syncs):
        ours, theirs = primary.client(), replica.client()
        wait_for_info(theirs, "replication", "master_link_status", "up")
        wait_until(lambda: ours("SET", "ready", 1) == "OK")
        write(ours, keys=range(version * 50, version * 50 + 50))
        assert ours.pipeline(("INCR", "n"), ("WAIT", 1, 0)) == [version + 1, 1]
        assert ours("DEBUG", "DIGEST") == theirs("DEBUG", "DIGEST")
        assert info(ours, "sync_full") == str(full_syncs)

    replicate(0, 1)
    restart(replica, shards=3)
    replicate(1, 1)
    replica.terminate()
    if "min-replicas-to-ack" not in args:
        primary.client()("INCR", "from the backlog")
    restart(primary, shards=1)
    start(replica, args={"replicaof": ["127.0.0.1", primary.port]})
    replicate(2, 0)


def test_a_cluster_node_keeps_its_keys_only_with_its_identity(new_server):
    node = Node(new_server, args=ARGS)
    node("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    wait_until(lambda: node("SET", "k", value(0, 0)) == "OK")
    node.server.terminate()
    assert "only copy" in refusal(node.server, {"cluster-config-file": "typo.conf"})
    node.server.shards = 3
    node.start()
    assert node("CLUSTER", "GETKEYSINSLOT", node("CLUSTER", "KEYSLOT", "k"), 9) == [b"k"]
    assert info(node, "flash_keys") == "1"
    node.server.terminate()
    (node.server.data_dir / "nodes.conf").unlink()
    assert "only copy" in refusal(node.server)
    keys_file(node.server).unlink()
    node.start()
    assert node("DBSIZE") == 0


def with_old_snapshot(new_server):
    """The snapshot has version 0, and the server has version 1."""
    server, client = filled(new_server, {"enable-protected-configs": "yes"})
    assert client("SAVE") == "OK"
    write(client, 1)
    return server, client


@pytest.mark.own_shards("needs a flash file that is too small for 64 shards")
def test_a_save_under_another_name_is_no_restore(new_server):
    server, client = with_old_snapshot(new_server)
    assert client.pipeline("CONFIG SET dbfilename other.rdb", "SAVE", "CONFIG SET dbfilename dump.rdb") == ["OK"] * 3
    assert has(restart(server), 1)
    server.terminate()
    assert "only copy" in refusal(server, {"flash-size": "8mb"})


def test_deleting_an_outdated_snapshot_keeps_the_only_copy(new_server):
    server, _ = with_old_snapshot(new_server)
    server.terminate()
    (server.data_dir / "dump.rdb").unlink()
    assert has(start(server), 1)


@pytest.mark.axes("is_running")
@pytest.mark.parametrize("is_running", [False, True], ids=["stopped", "running"])
def test_the_operator_chooses_between_a_new_snapshot_and_the_only_copy(new_server, is_running):
    server, _ = with_old_snapshot(new_server)
    dump = server.data_dir / "dump.rdb"
    backup = dump.read_bytes()

    def restore():
        dump.with_suffix(".new").write_bytes(backup)
        dump.with_suffix(".new").rename(dump)

    for unwanted, version in ((dump, 1), (keys_file(server), 0)):
        if is_running:
            restore()
        assert server.terminate() == 0
        if not is_running:
            restore()
        assert "move the snapshot away" in refusal(server)
        unwanted.unlink()
        assert has(start(server, is_warm=unwanted == dump), version)


def test_a_snapshot_that_is_put_back_with_its_old_time_is_noticed(new_server):
    server, _ = with_old_snapshot(new_server)
    dump = server.data_dir / "dump.rdb"
    backup = shutil.copy2(dump, dump.with_suffix(".backup"))
    server.terminate()
    dump.chmod(0o660)  # as container platforms do
    assert has(start(server), 1)
    server.terminate()
    shutil.copy2(backup, dump)
    assert "move the snapshot away" in refusal(server)


def test_an_export_refuses_an_outdated_snapshot(new_server):
    server, _ = with_old_snapshot(new_server)
    server.terminate()
    export = ("--export-rdb", server.data_dir / "out.rdb", "--dir", server.data_dir, "--flash-dir", ".")
    assert "SHUTDOWN SAVE" in tool(*export, code=1)
    start(server).send("SHUTDOWN", "SAVE")
    server.wait_for_exit()
    assert f"{len(KEYS)} keys exported" in tool(*export)


@pytest.mark.slow
def test_sigterm_waits_for_a_long_command(new_server):
    server, client = filled(new_server, {"busy-reply-threshold": 50})
    client.send("DEBUG", "SLEEP", 5)
    wait_until(lambda: "is stuck" in server.log())
    assert has(restart(server))


@pytest.mark.slow
def test_no_handover_to_a_replica_that_would_restart_without_the_data(new_server):
    primary, replica = nodes = [Node(new_server, args=ARGS | {"shutdown-on-sigterm": "failover"}), Node(new_server)]
    primary("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    meet(nodes)
    replicate_node(replica, primary)
    wait_until(lambda: primary("SET", "k", 1) == "OK" and primary("WAIT", 1, 0) == 1)
    primary.server.terminate()
    assert "without a handover" in primary.server.log() and not replica.is_primary()


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.parametrize("point, failures", [("flash_fsync", 2), ("direct_write", 5)])
def test_a_failed_save_of_the_only_copy_is_repeated(new_server, point, failures):
    """The last records are still in a write buffer, so the check before the shutdown finds no fault."""
    server = new_server(args=ARGS | {"flash-spill-all": "no", "hz": 1}, program=failpoint_program())
    client = server.client()
    write(client, keys=range(5))
    client.do("CONFIG SET maxmemory 1")
    wait_for_info(client, "flash", "flash_keys", 5)
    assert client("DEBUG", "FAILPOINT", point, "eio", failures) == "OK"
    assert has(restart(server), keys=range(5)) and "Trying again" in server.log()


def test_losing_the_only_copy_is_a_failure(new_server):
    server, client = filled(new_server, program=failpoint_program())
    assert client("DEBUG", "FAILPOINT", "keys_write", "enospc") == "OK"
    client.send("SHUTDOWN", "FORCE")
    assert server.wait_for_exit() == 1 and "are lost" in server.log()


@pytest.mark.parametrize("point, remedy", [("keys_write", "room"), ("keys_write", "NOSAVE"), ("direct_write", "SAVE")])
def test_a_shutdown_that_would_lose_the_only_copy_is_refused(new_server, point, remedy):
    server, client = filled(new_server, {"hz": 100}, program=failpoint_program())
    assert client("DEBUG", "FAILPOINT", point, "enospc") == "OK"
    write(client, 1)
    wait_for_info(client, "server", "health_status", "ok" if point == "keys_write" else "flash-write-error")
    assert client("SHUTDOWN") == "ERR Errors trying to SHUTDOWN. Check logs."
    server.process.terminate()
    wait_until(lambda: "SIGTERM received but errors" in server.log())
    assert has(client, 1) and not list(server.data_dir.glob("basalt.keys*"))
    if remedy == "room":
        assert client("DEBUG", "FAILPOINT", point, "off") == "OK"
        assert has(restart(server), 1)
        return
    client.send("SHUTDOWN", remedy)
    assert server.wait_for_exit() == 0
    assert has(start(server, is_warm=False), 1) == (remedy == "SAVE")


@pytest.mark.parametrize("backend", BACKENDS)
@pytest.mark.parametrize("caller", ["plain", "tls", "half-closed", "pipeline"])
def test_shutdown_returns_when_the_data_is_saved_and_the_files_are_free(new_server, backend, caller):
    """In Redis 8.8.0, too, only the exit of the process closes the connection."""
    server, client = filled(new_server, program=failpoint_program(), backend=backend, tls=caller == "tls")
    assert client("DEBUG", "FAILPOINT", "flash_fsync", "delay=100") == "OK"
    client.send_raw(b"SHUTDOWN\r\nGET 1\r\n" if caller == "pipeline" else b"SHUTDOWN\r\n")
    if caller == "half-closed":
        client.sock.shutdown(socket.SHUT_WR)
    assert client.is_closed()
    with open(server.data_dir / "basalt.flash", "rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    server.kill()
    assert has(start(server))


def test_a_start_waits_until_a_killed_server_has_released_the_file(new_server):
    """The lock stands for the io_uring of that server, which Linux tears down after the process has gone."""
    server, _ = filled(new_server)
    assert server.terminate() == 0
    with open(server.data_dir / "basalt.flash", "rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        server.start(wait=False)
        wait_until(lambda: "Waiting for the lock on basalt.flash" in server.log_since_start())
    wait_until(lambda: "Ready to accept" in server.log_since_start() or server.process.poll() is not None)
    assert has(server.client())


def test_a_start_reports_a_save_that_was_cut_short(new_server):
    """Redis has no counterpart."""
    server, client = filled(new_server, program=failpoint_program())
    assert "No warm start" not in server.log()
    assert client("DEBUG", "FAILPOINT", "flash_fsync", "exit") == "OK"
    client.send("SHUTDOWN")
    server.wait_for_exit()
    start(server, is_warm=False)
    assert "the last shutdown was cut short" in server.log_since_start()
    server.kill()
    start(server, is_warm=False)
    assert "was not saved by the last run" in server.log_since_start()


def test_a_cache_gives_up_a_keys_file_that_is_damaged_or_cannot_be_saved(new_server):
    server, client = filled(new_server, {"maxmemory-policy": "allkeys-lru"}, program=failpoint_program())
    client("SET", "victim", value(0, 0))
    server.terminate()
    keys_file(server).write_bytes(keys_file(server).read_bytes().replace(b"victim", b"damage"))
    client = start(server, is_warm=False)
    assert client("DBSIZE") == 0 and info(client, "flash_keys") == "0"
    write(client, 1)
    sha = client("SCRIPT", "LOAD", "return 1")
    client = restart(server)
    assert has(client, 1) and client("EVALSHA", sha, 0) == 1
    assert client("DEBUG", "FAILPOINT", "keys_write", "enospc") == "OK"
    assert restart(server, is_warm=False)("DBSIZE") == 0

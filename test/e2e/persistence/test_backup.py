"""BACKUP and preload-file.

The states, errors and file names are those of Redis 8.10, from its command reference and its tests. They have not been compared with
a running 8.10. Its backups are multi-part AOFs, so older versions stand in for it where files are exchanged.
"""

import shutil
import signal
import threading
from pathlib import Path

import pytest

from support import data_types, sample_data, slot_migration
from support.cluster import create_cluster
from support.failpoints import failpoint_program
from support.mounts import mounted
from support.replication import info, wait_for_replicas
from support.resp import Error
from support.server import REDIS, ServerDied, tool
from support.wait import suspend, wait_for_info, wait_until

DEBUG = {"enable-debug-command": "yes"}
MANIFEST = "appendonly.aof.manifest"
APPENDONLY = pytest.mark.parametrize("appendonly", ["no", "yes"])


def status(client):
    return sample_data.pairs([word.decode() if isinstance(word, bytes) else word for word in client("BACKUP", "STATUS")])


def wait_for_state(client, state):
    wait_until(lambda: status(client)["state"] in (state, "failed"))
    assert (found := status(client))["state"] == state, found
    return found


def start(client):
    assert client("BACKUP", "START") == "OK"
    wait_for_state(client, "incrementing")


def listed(client):
    return [Path(path.decode()) for path in client("BACKUP", "LIST")]


def seal(client, directory):
    """Does what a backup tool does, and returns the directive that restores its copy."""
    assert client("BACKUP", "SEAL") == "OK"
    directory.mkdir(exist_ok=True)
    copies = [shutil.copy(path, directory) for path in listed(client)]
    assert client("BACKUP", "CLEANUP") == "OK"
    return {"preload-file": f"aof:{copies[-1]}"}


def files_of(server):
    return sorted(path.name for path in (server.data_dir / "backupdir").iterdir())


def is_error(reply, text):
    return isinstance(reply, Error) and text in str(reply)


def follow(replica, primary):
    assert (client := replica.client())("REPLICAOF", "127.0.0.1", primary.port) == "OK"
    wait_for_info(client, "replication", "master_link_status", "up")
    return client


@pytest.mark.smoke
def test_states_and_replies(new_server):
    client = (server := new_server(shards=2)).client()
    idle = {"state": "idle", "error": "", "start_time": 0, "end_time": 0}
    assert status(client) == idle and listed(client) == [] and client("BACKUP", "CLEANUP") == "OK"
    assert dict(server.client(3)("BACKUP", "STATUS"))[b"state"] == b"idle"
    assert client("BACKUP", "HELP")[0].startswith("BACKUP <subcommand>") and is_error(client("BACKUP"), "wrong number")
    assert is_error(client("BACKUP", "SEAL"), "No backup ready to seal") and is_error(client("BACKUP", "ABORT"), "No backup in progress")
    start(client)
    assert listed(client) == [server.data_dir / "backupdir/appendonly.aof.1.base.rdb"] and info(client, "backup_in_progress") == "1"
    tool("--check-rdb", *listed(client))
    assert is_error(client("BACKUP", "START"), "ABORT it first") and is_error(client("BACKUP", "CLEANUP"), "Backup is in progress")
    assert client("BACKUP", "ABORT") == "OK" and files_of(server) == []
    assert wait_for_state(client, "failed")["error"] == "aborted by user"

    start(client)
    assert client("BACKUP", "SEAL") == "OK" and info(client, "backup_in_progress") == "0"
    assert (sealed := status(client))["state"] == "sealed" and sealed["end_time"] >= sealed["start_time"] > 0
    assert [path.name for path in listed(client)] == files_of(server) == ["appendonly.aof.2.base.rdb", "appendonly.aof.2.incr.aof", MANIFEST]
    assert is_error(client("BACKUP", "START"), "CLEANUP it first")
    assert client("CONFIG", "SET", "backup-sealed-ttl", 1) == "OK"
    wait_until(lambda: status(client) == idle and files_of(server) == [])

    (server.data_dir / "backupdir/other").touch()
    assert is_error(client("BACKUP", "START"), "not empty") and status(client) == idle
    assert server.terminate() == 0 and files_of(server) == ["other"]


def test_transactions_scripts_and_permissions(new_server):
    client = new_server(shards=4, args={"enable-protected-configs": "yes"}).client()
    queued = [("SET", "a", 1), ("BACKUP", "START"), ("BACKUP", "ABORT"), ("BACKUP", "CLEANUP"), ("BACKUP", "START"), ("SET", "b", 2)]
    assert client.pipeline(("MULTI",), *queued, ("EXEC",))[-1] == ["OK"] * 6
    wait_for_state(client, "incrementing")
    restored = new_server(args={"preload-file": f"rdb:{listed(client)[0]}"})
    assert restored.client()("MGET", "a", "b") == [b"1", b"2"] and "lacks the writes after it" in restored.log()
    assert is_error(client.pipeline(("MULTI",), ("BACKUP", "SEAL"), ("EXEC",))[-1][0], "outside MULTI")
    assert client.pipeline(("MULTI",), ("BACKUP", "ABORT"), ("BACKUP", "START"), ("EXEC",))[-1] == ["OK", "OK"]
    wait_for_state(client, "incrementing")
    assert client("EVAL", "return redis.call('BACKUP', 'STATUS')[2]", 0) == b"incrementing"
    assert is_error(client("EVAL", "return redis.call('BACKUP', 'ABORT')", 0), "not allowed")
    for name, value in (("backupdirname", "other"), ("preload-file", "rdb:/etc/a.rdb")):
        assert is_error(client("CONFIG", "SET", name, value), "immutable")
    assert client("ACL", "SETUSER", "default", "-@admin") == "OK"
    assert all(is_error(client("BACKUP", word), "NOPERM") for word in ("START", "SEAL", "STATUS", "LIST", "ABORT", "CLEANUP"))


@pytest.mark.slow
@pytest.mark.smoke
@pytest.mark.axes("appendonly")
@APPENDONLY
def test_all_types_survive_with_a_rewrite_and_a_full_sync_in_between(new_server, tmp_path, seed, appendonly):
    client = (server := new_server(shards=4, args=DEBUG | {"appendonly": appendonly})).client()
    samples = data_types.filled_samples(client, data_types.type_names(client), seed)
    assert client("FT.CREATE", "early", "PREFIX", 1, "doc", "SCHEMA", "t", "TEXT") == "OK"
    start(client)
    data_types.run(client, [("BGREWRITEAOF",), ("FUNCTION", "LOAD", sample_data.LIBRARY), ("HSET", "doc", "t", "word"), ("COPY", "doc", "doc", "DB", 3),
                            ("FT.CREATE", "late", "PREFIX", 1, "doc", "SCHEMA", "t", "TEXT"), ("SET", "large", "x" * 5_000_000), ("PUBLISH", "c", "m")])
    data_types.change(client, samples)
    follow(new_server(), server)
    wait_for_replicas(client)
    assert client("CONFIG", "SET", "appendonly", "no") == "OK"
    data_types.change(client, samples)
    restored = new_server(shards=3, args=DEBUG | {"appendonly": appendonly} | seal(client, tmp_path)).client()
    assert [sample.state(restored) for sample in samples] == [sample.state(client) for sample in samples]
    for command in (("DEBUG", "DIGEST"), ("FUNCTION", "LIST"), *(("FT.SEARCH", name, "word", "TIMEOUT", 0) for name in ("early", "late"))):
        assert restored(*command) == client(*command)


@pytest.mark.parametrize("role", ["primary", "replica", "replica of Redis"])
def test_the_seal_is_one_point_of_all_shards(new_server, tmp_path, role):
    """One client increments the keys in turn, so at any instant the first ones are ahead by at most 1."""
    server = new_server(program=REDIS, args={"repl-diskless-sync-delay": 0}) if "Redis" in role else new_server(shards=8)
    client = server.client() if role == "primary" else follow(new_server(shards=4), server)
    keys, writer, done = [f"key:{i}" for i in range(32)], server.client(), threading.Event()
    assert writer("SELECT", 5) == client("SELECT", 5) == "OK"

    def write():
        while not done.is_set():
            writer.pipeline(*[("INCR", key) for key in keys] * 3)

    def progress():
        first = int(client("GET", keys[-1]) or 0)
        wait_until(lambda: int(client("GET", keys[-1]) or 0) > first + 10)
        return first

    (thread := threading.Thread(target=write)).start()
    try:
        progress()
        start(client)
        before = progress()
        preload = seal(client, tmp_path)
        after = int(client("GET", keys[0]))
    finally:
        done.set()
        thread.join()
    counts = list(map(int, new_server(args=preload).client().pipeline(("SELECT", 5), ("MGET", *keys))[1]))
    assert counts == sorted(counts, reverse=True) and counts[0] - counts[-1] <= 1 and before <= counts[-1] <= after


def test_a_failover_continues_a_backup_and_a_full_sync_ends_it(new_server, tmp_path):
    first, second = (old := new_server(shards=2)).client(), follow(new := new_server(shards=3), old)
    start(first)
    start(second)
    assert first("RPUSH", "list", "a") == 1 and first("FAILOVER") == "OK"
    wait_for_info(first, "replication", "master_failover_state", "no-failover")
    assert second("RPUSH", "list", "b") == 2
    wait_for_replicas(second)
    for client in (first, second):
        assert (restored := new_server(args=seal(client, tmp_path))).client()("LRANGE", "list", 0, -1) == [b"a", b"b"]
    start(second)
    follow(new, restored)
    assert "full sync" in wait_for_state(second, "failed")["error"]
    assert second("CONFIG", "SET", "replica-read-only", "no") == "OK" and is_error(second("BACKUP", "START"), "replica-read-only")


@pytest.mark.parametrize("declared", [0, 1])
def test_a_write_for_the_aof_alone_fails_the_backup_that_would_lack_it(new_server, tmp_path, declared):
    client = new_server().client()
    write = ("EVAL", "redis.set_repl(redis.REPL_AOF) return redis.call('INCR', 'n')", declared, "n")
    start(client)
    assert client(*write) == 1
    assert isinstance(client("BACKUP", "SEAL"), Error) and "redis.REPL_AOF" in str(wait_for_state(client, "failed"))
    assert client("BACKUP", "CLEANUP") == "OK"
    start(client)
    assert client("EVAL", "redis.set_repl(redis.REPL_AOF) return redis.call('GET', 'n')", 0) == b"1"
    assert new_server(args=seal(client, tmp_path / "copy")).client()("GET", "n") == b"1"


def test_a_backup_waits_for_another_snapshot_and_survives_a_flush(new_server, tmp_path):
    client = (server := new_server(shards=2, args={"rdb-key-save-delay": 60_000_000})).client()
    data_types.run(client, [("MSET", *range(200)), ("FT.CREATE", "index", "SCHEMA", "t", "TEXT"), ("BGSAVE",), ("BACKUP", "START")])
    assert status(client)["state"] == "pending" and not isinstance(client("BGSAVE", "CANCEL"), Error)
    wait_for_state(client, "snapshotting")
    assert listed(client) == [] and client("BACKUP", "ABORT") == "OK" and files_of(server) == []
    assert client("BACKUP", "START") == "OK"
    wait_for_state(client, "snapshotting")
    data_types.run(client, [("FLUSHALL",), ("SET", "new", 1), ("CONFIG", "SET", "rdb-key-save-delay", 0)])
    wait_for_state(client, "incrementing")
    restored = new_server(args=seal(client, tmp_path)).client()
    assert restored("KEYS", "*") == [b"new"] and restored("FT._LIST") == client("FT._LIST")


def test_slots_move_during_the_backups_of_a_cluster(new_server, tmp_path):
    source, dest = nodes = create_cluster(new_server, primaries=2)
    assert source("MSET", "{b}1", 1, "{b}2", 2) == source("SET", "c", 3) == "OK"
    for node in nodes:
        start(node)
    slot_migration.start(dest, [source("CLUSTER", "KEYSLOT", "b")] * 2)
    slot_migration.wait_for_state(dest, "completed")
    wait_until(lambda: slot_migration.stored_keys(source) == 1)
    for node, keys in ((source, [b"c"]), (dest, [b"{b}1", b"{b}2"])):
        node.server.args |= seal(node, tmp_path / node.id)
        node.server.kill()
        node.start()
        assert sorted(node("KEYS", "*")) == keys and slot_migration.stored_keys(node) == len(keys)


def test_a_disk_error_fails_only_the_backup(new_server):
    client = (server := new_server(program=failpoint_program(), shards=2, args=DEBUG)).client()
    for failpoint in ("manifest_open", "base_open", "base_write", "base_fsync", "increment_write", "increment_fsync", "manifest_write", "manifest_rename"):
        assert client("SET", "key", failpoint) == client("DEBUG", "FAILPOINT", failpoint, "enospc") == "OK"
        if (error := client("BACKUP", "START")) == "OK":
            wait_until(lambda: status(client)["state"] in ("incrementing", "failed"))
            assert isinstance(client("BACKUP", "SEAL"), Error)
            error = wait_for_state(client, "failed")["error"]
        assert "No space left" in str(error), failpoint
        wait_until(lambda: files_of(server) == [])
        assert client("DEBUG", "FAILPOINT", failpoint, "off") == "OK"
    start(client)
    listed(client)[0].unlink()
    assert is_error(client("BACKUP", "SEAL"), "base.rdb")

    start(client)
    data_types.run(client, [("DEBUG", "FAILPOINT", "increment_write", "hang"), ("CONFIG", "SET", "client-output-buffer-limit", "replica 1mb 0 0")])
    wait_until(lambda: client("SET", "key", "x" * 200_000) == "OK" and "client-output-buffer-limit" in status(client)["error"])
    assert client("DEBUG", "FAILPOINT", "increment_write", "off") == client("BACKUP", "CLEANUP") == "OK" and files_of(server) == []


def test_a_hanging_incremental_file_delays_no_save_and_no_shutdown(new_server):
    start(client := (server := new_server(program=failpoint_program(), args=DEBUG | {"save": "3600 1"})).client())
    data_types.run(client, [("DEBUG", "FAILPOINT", "increment_write", "hang"), ("CONFIG", "SET", "client-output-buffer-limit", "replica 1mb 0 0")])
    wait_until(lambda: client("SET", "key", "x" * 200_000) == "OK" and "client-output-buffer-limit" in status(client)["error"])
    assert client("SAVE") == "OK"
    assert client("CONFIG", "SET", "save", "", "disk-stall-timeout", 100) == "OK" and server.terminate() == 0


def test_files_of_others_are_neither_deleted_nor_sealed(new_server):
    """An operator fetches an older backup, whose files have the same names."""
    client = (server := new_server()).client()
    for is_sealed in (True, False):
        start(client)
        assert not is_sealed or client("BACKUP", "SEAL") == "OK"
        for path in (paths := listed(client)):
            (fetched := server.data_dir / "fetched").write_text("older")
            fetched.rename(path)
        assert client("BACKUP", "CLEANUP" if is_sealed else "ABORT") == "OK" and files_of(server) == [path.name for path in paths]
        shutil.rmtree(paths[0].parent)
    start(client)
    listed(client)[0].write_text("")
    assert is_error(client("BACKUP", "SEAL"), "another program has changed")


def test_only_a_sealed_backup_outlives_its_server(new_server):
    start((server := new_server(shards=2)).client())
    assert is_error(new_server(args={"dir": server.data_dir}).client()("BACKUP", "START"), "not empty")
    server.kill()
    assert MANIFEST not in files_of(server)
    start(server.start().client())
    assert server.terminate() == 0 and files_of(server) == []
    start(client := server.start().client())
    assert client("BACKUP", "SEAL") == "OK" and server.terminate() == 0
    assert is_error(server.start().client()("BACKUP", "START"), "not empty") and len(files_of(server)) == 3


def test_cleanup_after_a_restart_deletes_only_the_servers_own_backup(new_server, tmp_path):
    """Otherwise one restart between SEAL and CLEANUP would make all later backups fail."""
    client = (server := new_server(shards=1)).client()
    neighbour = new_server(shards=1, args={"dir": server.data_dir, "dbfilename": "other.rdb"}).client()
    for is_sealed in (False, True):
        start(client)
        assert not is_sealed or client("BACKUP", "SEAL") == "OK"
        assert neighbour("BACKUP", "CLEANUP") == "OK" and len(files_of(server)) == 3
        copy = shutil.copytree(server.data_dir / "backupdir", tmp_path / str(is_sealed))
        server.kill()
        client = server.start().client()
        assert client.pipeline(*["BACKUP START"] * is_sealed, "BACKUP CLEANUP")[-1] == "OK" and files_of(server) == []
    copy.rename(server.data_dir / "backupdir")
    assert client("BACKUP", "CLEANUP") == "OK" and len(files_of(server)) == 3


def test_a_crash_during_cleanup_does_not_stop_later_backups(new_server):
    client = (server := new_server(shards=1, args=DEBUG, program=failpoint_program())).client()
    for restarts in (False, True):
        start(client)
        assert client("BACKUP", "SEAL") == "OK"
        if restarts:
            server.kill()
            client = server.start().client()
        assert client("DEBUG", "FAILPOINT", "old_unlink", "hang", 9, 1) == "OK"  # at the second file
        (operator := server.client()).send("BACKUP", "CLEANUP")
        wait_until(lambda: len(files_of(server)) == 2)
        server.kill()
        operator.close()
        client = server.start().client()
        assert MANIFEST not in files_of(server)
    assert client("BACKUP", "CLEANUP") == "OK" and files_of(server) == []


def test_files_are_exchanged_with_redis(new_server):
    """Redis loads a backup as its AOF. Its own AOF then gets the manifest of a backup of 8.10, which has replication offsets."""
    name = {"appendfilename": "my file.aof"}
    client = new_server(shards=4, args=name | {"rename-command": ["RPUSH", "SECRET"], "repl-command-names": "renamed"}).client()
    assert client("SECRET", "list", "a") == 1
    start(client)
    assert client("SECRET", "list", "b") == 2 and client("MSET", *range(20)) == "OK"
    redis = new_server(start=False, program=REDIS, args=name | {"appendonly": "yes"})
    preload = seal(client, redis.data_dir / "appendonlydir")
    assert (peer := redis.start().client())("LRANGE", "list", 0, -1) == [b"a", b"b"]
    peer("BGREWRITEAOF")
    wait_for_info(peer, "persistence", "aof_rewrite_in_progress", 0)
    assert peer("RPUSH", "list", "c") == 3 and redis.terminate() == 0
    manifest = Path(preload["preload-file"][4:])
    manifest.write_text(manifest.read_text().replace("type i", "type i startoffset 7 endoffset 90"))
    restored = new_server(shards=2, args=preload).client()
    assert restored("LRANGE", "list", 0, -1) == [b"a", b"b", b"c"] and restored("DBSIZE") == 11
    part = shutil.copy(next(manifest.parent.glob("*.2.incr.aof")), manifest.parent / "part.aof")
    assert new_server(args={"preload-file": f"aof:{part}"}).client()("LRANGE", "list", 0, -1) == [b"c"]


@pytest.mark.axes("appendonly")
@APPENDONLY
def test_a_preload_replaces_the_own_files_once(new_server, tmp_path, flash_dir, appendonly):
    (config := tmp_path / "basalt.conf").touch()
    args = DEBUG | flash_dir() | {"flash-size": "64mb", "appendonly": appendonly, "save": "3600 1"}
    client = (server := new_server(shards=2, args=args, config_file=config)).client()
    start(client)
    assert client("SET", "saved", 1) == "OK"
    preload = seal(client, tmp_path)
    assert client("SET", "lost", 1) == "OK" and server.terminate() == 0
    assert (client := server.start(args=preload).client())("KEYS", "*") == [b"saved"] and info(client, "rdb_changes_since_last_save") != "0"
    reload = ("DEBUG", "LOADAOF") if appendonly == "yes" else ("DEBUG", "RELOAD", "NOSAVE")
    data_types.run(client, [("SET", "later", 1), ("CONFIG", "REWRITE"), ("SAVE",), reload])
    assert client("DBSIZE") == 2 and "preload-file" not in config.read_text()
    server.kill()
    own = f"aof:{server.data_dir}/appendonlydir/{MANIFEST}" if appendonly == "yes" else ""
    assert sorted(server.start(args={"preload-file": own}).client()("KEYS", "*")) == [b"later", b"saved"]
    if appendonly == "yes":
        (kept,) = server.data_dir.glob("appendonlydir/replaced-*")
        assert new_server(args={"dir": kept.parent, "appenddirname": kept.name, "appendonly": "yes"}).client()("GET", "lost") == b"1"


@pytest.mark.axes("appendonly")
@APPENDONLY
def test_a_forgotten_preload_discards_no_saved_write(new_server, tmp_path, appendonly):
    start(client := (server := new_server(args={"appendonly": appendonly})).client())
    preload = seal(client, tmp_path)
    assert client("SAVE") == "OK"
    for _ in range(1 if appendonly == "yes" else 2):  # without an AOF, nothing newer is saved yet
        server.kill()
        assert (client := server.start(args=preload).client())("INCR", "later") == 1
    assert appendonly == "yes" or client("SAVE") == "OK"
    server.kill()
    with pytest.raises(ServerDied):
        server.start(args=preload)
    assert "remove preload-file" in server.log_since_start()
    assert server.start(args={"preload-file": ""}).client()("GET", "later") == b"1"
    server.kill()
    (server.data_dir / "dump.rdb.preloaded").unlink()
    assert server.start(args=preload).client()("DBSIZE") == 0


@APPENDONLY
def test_a_restore_that_cannot_be_recorded_serves_no_client(new_server, tmp_path, appendonly):
    """Otherwise the next start would repeat it, and discard the newer writes. The AOF has a disk of its own here."""
    start(client := new_server().client())
    assert client("SET", "key", 1) == "OK"
    args = seal(client, tmp_path) | {"appendonly": appendonly, "dir": (disk := tmp_path / "disk")}
    server = new_server(start=False, shards=2, args=args)
    disk.mkdir()
    with mounted("-t", "tmpfs", "-o", "size=64k", "tmpfs", disk):
        (tmp_path / "aof").mkdir()
        (disk / "appendonlydir").symlink_to(tmp_path / "aof")
        (disk / "filler").write_bytes(bytes(64 << 10))
        with pytest.raises(ServerDied, match="cannot be recorded in dump.rdb.preloaded"):
            server.start()
        (disk / "filler").unlink()
        assert server.start().client()("GET", "key") == b"1"


def test_only_a_server_that_saves_nothing_preloads_with_a_read_only_directory(new_server, tmp_path):
    start(client := new_server().client())
    assert client("SET", "key", 1) == "OK"
    args = seal(client, tmp_path) | {"dir": (disk := tmp_path / "disk")}
    disk.mkdir()
    with mounted("-t", "tmpfs", "-o", "ro", "tmpfs", disk):
        server = new_server(args=args | {"save": ""})
        assert server.client()("GET", "key") == b"1" and "would discard all newer writes" in server.log()
        with pytest.raises(ServerDied, match="cannot be recorded"):  # it would save once the directory is repaired
            new_server(start=False, args=args | {"save": "60 1"}).start()


def test_a_bad_preload_stops_the_start_and_changes_nothing(new_server, tmp_path):
    start(client := (server := new_server(args={"appendonly": "yes"})).client())
    assert client("SET", "key", 1) == "OK"
    truncated = seal(client, tmp_path)["preload-file"]
    (empty := next(tmp_path.glob("*.incr.aof"))).write_bytes(b"")
    assert server.terminate() == 0
    segments = shutil.copytree(server.data_dir / "appendonlydir", tmp_path / "segments")
    (first_line := tmp_path / "cut.manifest").write_text((tmp_path / MANIFEST).read_text().splitlines(keepends=True)[0])
    (unsealed := tmp_path / f"{MANIFEST}.unsealed").touch()
    for value, error in ((f"aof:{first_line}", "Copy them again"), (f"aof:{unsealed}", "never sealed"),
                         (f"rdb:{next(tmp_path.glob('*.base.rdb'))}", f"Use {truncated}."), (f"aof:{shutil.copy(empty, server.data_dir)}", "only one part"),
                         (truncated, "Copy them again"), (f"rdb:{shutil.copy(empty, tmp_path / 'a.rdb')}", "preload-file cannot be loaded"), ("aof:/missing/a.manifest", "No such file"),
                         (f"aof:{segments / MANIFEST}", "copy it to appenddirname"), ("rdb:dump.rdb", "an absolute path"), ("aof:/a.b/c", "name a file")):
        with pytest.raises(ServerDied):
            server.start(args={"preload-file": value})
        assert error in server.log_since_start()
    assert server.start(args={"preload-file": ""}).client()("GET", "key") == b"1"


@pytest.mark.parametrize("resets_stats", [False, True])
def test_a_command_that_a_replica_skips_fails_its_backup(new_server, resets_stats):
    primary = new_server(args={"repl-diskless-sync-delay": 0})
    replica = new_server(shards=1, args={"propagation-error-behavior": "ignore", "replica-read-only": "no"})
    writer, client = primary.client(), follow(replica, primary)
    assert client.pipeline(("SET", "key", "text"), ("CONFIG", "SET", "replica-read-only", "yes")) == ["OK", "OK"]
    start(client)
    suspend(replica.process)  # so that the write arrives while every iteration resets the counters
    writer("INCR", "key")
    offset = int(info(writer, "master_repl_offset"))
    operator = replica.client()
    for _ in range(1000 * resets_stats):
        client.send("CONFIG", "RESETSTAT")
    replica.process.send_signal(signal.SIGCONT)
    wait_until(lambda: int(info(operator, "master_repl_offset")) >= offset)
    assert isinstance(operator("BACKUP", "SEAL"), Error) and "could not apply" in str(status(operator))

"""Provokes symptoms, and applies the remedies that their messages or docs/guides/TROUBLESHOOTING.md give.

The tests of that guide's other entries are in test_quick_remedies.py, or with their features."""

import contextlib
import re
import shutil
import signal
import subprocess

import pytest

from support import tls
from support.cluster import create_cluster, wait_for_agreement
from support.mounts import mounted
from support.placement import keys_of
from support.remedies import MEGABYTE, configure, fails_to_start, logs, shows
from support.resp import Closed, info_dict
from support.sentinel import Deployment
from support.server import free_port, tool
from support.wait import suspend, wait_for_info, wait_until


@pytest.fixture(autouse=True)
def only_long(long):
    if long < 2:
        pytest.skip("repeats what the tests of each feature cover: runs in the long tier")


def redis_cli(*words):
    return subprocess.run(["redis-cli", *map(str, words)], input="yes\n", capture_output=True, text=True, timeout=60, check=True).stdout


def damage(path):
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 0xFF
    path.write_bytes(data)


def test_wrong_settings_stop_the_start(new_server, tmp_path):
    other, server = new_server(args={"appendonly": "yes"}), new_server(start=False)
    for words, args in {"Bad directive": {"maxmemmory": 1}, "load modules; remove the line": {"loadmodule": "a.so"}, "Failed listening": {"port": other.port},
                        "open the log": {"logfile": tmp_path / "logs/log"}, "another server is using these files; stop it": {"dir": other.data_dir, "appendonly": "yes"},
                        "configure TLS": {"tls-port": free_port(), "tls-cert-file": "absent", "tls-key-file": "absent"}}.items():
        fails_to_start(server, words, **args)
    (tmp_path / "wrong.conf").write_text("maxmemmory 1\nport 7000\nappendonlyy yes\n")
    assert {"maxmemmory", "appendonlyy"} <= set(re.findall(r"\w+", tool("--check-config", tmp_path / "wrong.conf", code=1)))
    (tmp_path / "logs").mkdir()
    server.start(args={"logfile": tmp_path / "logs/log", "appendonly": "yes"})


def test_damaged_files_stop_the_start(new_server):
    server = new_server(args={"appendonly": "yes", "appendfsync": "always"})
    client, snapshot = server.client(), server.data_dir / "dump.rdb"
    assert {client("SELECT", 9), *(client("SET", i, "value") for i in range(20)), client("SAVE")} == {"OK"}
    assert server.terminate() == 0 and logs(server, "scheduling shutdown")
    damage(next(server.data_dir.glob("appendonlydir/*.seg")))
    fails_to_start(server, "Copy the data directory")
    assert "A replica that was in sync" in server.log_since_start()
    tool(*re.search(r"basalt-server (--fix-aof) (\S+)", server.log()).groups())
    server.start().client().send("SHUTDOWN")
    assert server.wait_for_exit() == 0 and logs(server, "User requested")

    server.args["appendonly"] = "no"
    fails_to_start(server, "more databases…Raise the 'databases' directive", databases=9)
    assert b"db9:keys=20," in server.start(args={"databases": 10}).client()("INFO", "keyspace")
    server.kill()
    damage(snapshot)
    fails_to_start(server, "Fatal error loading")
    snapshot.rename(snapshot.with_name("damaged"))
    server.start()


def test_a_script_or_a_pause_blocks_clients(new_server):
    server = new_server(args={"busy-reply-threshold": 10})
    admin, client = server.client(), server.client()
    assert admin("CLIENT", "PAUSE", 600000, "WRITE") == "OK"
    client.send("SET", "k", "v")
    assert admin("GET", "k") is None and admin("CLIENT", "UNPAUSE") == client.reply() == "OK"
    client.send("EVAL", "while true do end", 0)
    wait_until(lambda: shows(admin("GET", "k"), "busy running a script"))
    assert logs(server, "Slow script") and admin("SCRIPT", "KILL") == "OK" and "killed" in client.reply()
    client.send("EVAL", "redis.call('del', KEYS[1]) while true do end", 1, "k")
    wait_until(lambda: shows(admin("GET", "k"), "busy running a script"))
    assert admin("SCRIPT", "KILL").code == "UNKILLABLE"
    admin.send("SHUTDOWN", "NOSAVE")
    assert server.wait_for_exit() == 0


@pytest.mark.parametrize("words, directive, low, high", [
    ("output buffer limits…raise client-output-buffer-limit", "client-output-buffer-limit", "normal 1mb 0 0", "normal 64mb 0 0"),
    ("query buffer length…raise client-query-buffer-limit", "client-query-buffer-limit", "1mb", "64mb"),
    ("Evicting client…raise maxmemory-clients", "maxmemory-clients", "1mb", "64mb")])
def test_a_limit_closes_a_connection(new_server, words, directive, low, high):
    def echo():
        with contextlib.suppress(Closed, OSError):
            return server.client()("ECHO", MEGABYTE * 8) == MEGABYTE.encode() * 8

    server = new_server(args={directive: low.split()})
    assert not echo() and logs(server, words)
    configure(server.client(), directive, high)
    assert echo()


def test_too_many_clients(new_server):
    server = new_server()
    admin = server.client()
    configure(admin, "maxclients", 1)
    assert shows(server.client().read(), "clients reached")
    configure(admin, "maxclients", 100, "timeout", 1)
    forgotten = server.client()
    assert forgotten("PING") == "PONG" and forgotten.is_closed()


def test_out_of_memory(new_server):
    server = new_server(shards=4)
    client = server.client()
    assert {client("SET", i, MEGABYTE) for i in range(20)} == {"OK"} and client("SET", "largest", MEGABYTE * 10) == "OK"
    for remedy in ("CONFIG SET maxmemory 1gb", "CONFIG SET maxmemory-policy allkeys-lru"):
        configure(client, "maxmemory", "28mb", "maxmemory-policy", "volatile-lru")
        assert shows(client("SET", "k", "v"), "OOM command") and "largest" in redis_cli("-p", server.port, "--memkeys").split("summary")[1]
        assert client.do(remedy) == client("SET", "k", "v") == "OK"
    configure(client, "maxmemory", "10mb", "maxmemory-policy", "noeviction")
    assert client("DEL", "largest", *range(20)) and client("SET", "k", "v") == "OK"


@pytest.fixture
def disk(tmp_path):
    """Gives a directory, and a function that fills its file system and returns the file that does."""
    def fill():
        with contextlib.suppress(OSError):
            (path / "filler").write_bytes(bytes(5 << 20))
        return path / "filler"

    (path := tmp_path / "disk").mkdir()
    with mounted("-t", "tmpfs", "-o", "size=4m", "none", path):
        yield path, fill


def test_a_full_disk_with_the_aof(new_server, disk, tmp_path):
    server = new_server(shards=4, args={"dir": disk[0], "appendonly": "yes"})
    client, filler = server.client(), disk[1]()
    wait_until(lambda: shows(client("SET", "k", "v" * 9000), "writing to the AOF"))
    assert client("STRLEN", "k") == 9000
    redis_cli("-p", server.port, "--rdb", tmp_path / "rescued.rdb")
    assert new_server(args={"dir": tmp_path, "dbfilename": "rescued.rdb"}).client()("STRLEN", "k") == 9000
    filler.unlink()
    wait_until(lambda: client("SET", "k", "v") == "OK")
    wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
    disk[1]()
    client("BGREWRITEAOF")
    logs(server, "could not be rewritten…run BGREWRITEAOF")
    filler.unlink()
    client("BGREWRITEAOF")
    wait_for_info(client, "persistence", "aof_last_bgrewrite_status", "ok")


def test_a_rewrite_does_not_blame_the_device_for_a_full_disk(new_server, disk):
    """There is room for the new files, but not for the end of the old ones."""
    server = new_server(shards=1, args={"dir": disk[0], "appendonly": "yes"})
    client = server.client()
    (disk[0] / "filler").write_bytes(bytes(2 << 20))
    wait_until(lambda: shows(client("SET", "k", "v" * (3 << 20)), "writing to the AOF"))
    with open(disk[0] / "filler", "r+b") as filler:
        filler.truncate((2 << 20) - (256 << 10))
    client("BGREWRITEAOF")
    wait_for_info(client, "persistence", "aof_last_bgrewrite_status", "err")
    assert "Input/output error" not in server.log()


def test_a_full_disk_with_snapshots(new_server, disk):
    server = new_server(shards=4, args={"dir": disk[0], "save": [3600, 1]})
    client, filler = server.client(), disk[1]()
    server.process.terminate()
    assert logs(server, "the DB, can't exit") and logs(server, "could not be saved")
    wait_until(lambda: "started" in client("BGSAVE"))
    wait_until(lambda: shows(client("SET", "k", "v"), "RDB snapshots"))
    assert client.pipeline(("CONFIG", "SET", "stop-writes-on-bgsave-error", "no"), ("SET", "k", "v")) == ["OK", "OK"]
    configure(client, "stop-writes-on-bgsave-error", "yes")
    filler.unlink()
    assert "started" in client("BGSAVE")
    wait_until(lambda: client("SET", "k", "v") == "OK")
    assert server.terminate() == 0
    server.start()
    disk[1]()
    server.client().send("SHUTDOWN", "NOSAVE", "FORCE")
    assert server.wait_for_exit() == 0


def test_a_read_only_disk(disk, tmp_path):
    (config := tmp_path / "basalt.conf").write_text(f"dir {disk[0]}\nappendonly yes\n")
    subprocess.run(["mount", "-o", "remount,ro", disk[0]], check=True)
    report = tool("--check-config", config, code=1)
    assert shows(report, "dir: the snapshot") and shows(report, "dir: the AOF")
    subprocess.run(["mount", "-o", "remount,rw", disk[0]], check=True)
    tool("--check-config", config)


def test_a_script_stops_shards(new_server):
    client = new_server(shards=4).client()
    client("EVAL", "for _, key in ipairs(ARGV) do redis.call('incr', key) end", 0, *(keys_of(shard, 4)[0] for shard in range(4)))
    client("EVAL", "return redis.call('keys', '*')", 0)
    fields = info_dict(client("INFO", "stats"))
    assert fields["global_stops"] == fields["global_stops_script"] == "1"


def test_a_replica_does_not_sync(new_server):
    primary = new_server(args={"requirepass": "secret", "min-replicas-to-write": 1, "repl-backlog-size": "16kb"})
    replica = new_server(args={"replicaof": ["127.0.0.1", 1]})
    client, reader = primary.client(), replica.client()
    assert client("AUTH", "secret") == "OK" and shows(client("SET", "k", "v"), "NOREPLICAS") and shows(reader("SET", "k", "v"), "READONLY")
    assert logs(replica, "The link to primary") and logs(replica, "cannot connect")
    for password, words in (("", "needs a password"), ("wrong", "authentication failed"), ("secret", None)):
        configure(reader, "masterauth", password)
        assert reader("REPLICAOF", "127.0.0.1", primary.port).startswith("OK")
        assert not words or logs(replica, words)
    wait_until(lambda: client("SET", "k", "v") == "OK")

    def full_syncs_after_outage():
        before = int(info_dict(client("INFO"))["sync_full"])
        configure(reader, "masterauth", "wrong")
        assert client("CLIENT", "KILL", "TYPE", "replica") == 1 and {client("SET", i, MEGABYTE) for i in range(4)} == {"OK"}
        configure(reader, "masterauth", "secret")
        assert client("WAIT", 1, 25000) == 1
        return int(info_dict(client("INFO"))["sync_full"]) - before

    configure(client, "min-replicas-to-write", 0)
    assert full_syncs_after_outage() == 1 and logs(primary, "full sync is needed")
    configure(client, "repl-backlog-size", "8mb")
    assert full_syncs_after_outage() == 0


def test_a_replica_falls_behind(new_server):
    primary = new_server(args={"min-replicas-to-ack": 1})
    replica, client = new_server(args={"replicaof": ["127.0.0.1", primary.port]}), primary.client()
    wait_until(lambda: client("SET", "k", "v") == "OK")
    suspend(replica.process)
    wait_until(lambda: shows(client("SET", "k", "v"), "UNCONFIRMED"))
    configure(client, "min-replicas-to-ack", 0)
    for limit in ("1gb", "1mb"):
        configure(client, "client-output-buffer-limit", f"replica {limit} 0 0")
        suspend(replica.process)
        assert {client("SET", "k", MEGABYTE) for _ in range(40)} == {"OK"}
        if limit == "1mb":
            assert logs(primary, "Disconnecting replica") and logs(primary, "client-output-buffer-limit")
        replica.process.send_signal(signal.SIGCONT)
        assert client("WAIT", 1, 25000) == 1
        assert bool(shows(primary.log_since_start(), "client-output-buffer-limit")) == (limit == "1mb")


def test_a_failover_does_not_happen():
    site = Deployment()
    try:
        primary, replica = site.add_data(program=None), site.add_data("replica-priority 0", program=None)
        sentinel, retired = site.add_sentinel(quorum=1), site.add_sentinel(quorum=1)
        site.wait_for_discovery()
        retired.kill()
        assert sentinel("SENTINEL", "SET", "m", "down-after-milliseconds", 1000) == "OK"
        wait_until(lambda: shows(sentinel("SENTINEL", "CKQUORUM", "m"), "NOQUORUM"))
        assert sentinel("SENTINEL", "RESET", "m") == 1 and sentinel("SENTINEL", "CKQUORUM", "m").startswith("OK")
        wait_until(lambda: [member["slave-priority"] for member in sentinel.members("REPLICAS")] == ["0"])
        assert shows(sentinel("SENTINEL", "FAILOVER", "m"), "NOGOODSLAVE")
        primary.kill()
        logs(sentinel, "no-good-slave")
        configure(replica, "replica-priority", 100)
        wait_until(lambda: sentinel.master()["port"] == str(replica.port), seconds=90)
    finally:
        site.stop()


def test_the_cluster_is_down(new_server):
    first, second, replica, _ = nodes = create_cluster(new_server, primaries=2, replicas=2)
    slot = first("CLUSTER", "KEYSLOT", "b")
    assert first("SET", "b", "v") == "OK" and first("WAIT", 1, 25000) == 1
    wait_until(lambda: all([node("CLUSTER", "DELSLOTS", slot) for node in nodes]) and shows(first("GET", "b"), "not served"))
    redis_cli("--cluster", "fix", first.address)
    wait_for_agreement(nodes)
    assert first("GET", "b") == b"v"

    for node in nodes:
        configure(node, "cluster-node-timeout", 1000, "cluster-replica-no-failover", "yes")
    second.server.kill()
    wait_until(lambda: shows(first("GET", "b"), "cluster is down"))
    second.server.args["cluster-node-timeout"] = 1000
    second.start()
    wait_for_agreement(nodes)
    first.server.kill()
    wait_until(lambda: shows(second("GET", "a"), "cluster is down"))
    assert replica("CLUSTER", "FAILOVER", "TAKEOVER") == "OK"
    wait_until(lambda: second("GET", "a") is None and replica("GET", "b") == b"v")


def test_a_certificate_is_replaced(new_server, tmp_path):
    old, new = tls.identity("server"), tls.identity("server", days=90)
    files = {"tls-cert-file": shutil.copy(old.cert, tmp_path / "cert"), "tls-key-file": shutil.copy(old.key, tmp_path / "key")}
    server = new_server(args=files | {"tls-auto-reload-interval": 1}, tls=True)
    client = server.client()
    assert subprocess.run(["redis-cli", "-p", str(server.tls_port), "PING"], capture_output=True, timeout=60, check=False).stdout != b"PONG\n"
    logs(server, "TLS connection with")
    shutil.copy(new.cert, tmp_path / "cert")
    logs(server, "old ones stay")
    shutil.copy(new.key, tmp_path / "key")
    wait_until(lambda: int(info_dict(client("INFO", "tls"))["tls_server_cert_expires_in_seconds"]) > 80 * 86400)

"""Configuration files and directives of Redis 8.8.0 and Valkey 9.1.0.

fixtures/*-defaults.conf is what each wrote for DEBUG CONFIG-REWRITE-FORCE-ALL, sorted and without paths."""

import grp
import json
import os
import re
import shutil
import socket
import struct
import subprocess
from pathlib import Path

import pytest

from support.resp import info_dict
from support.sample_data import pairs
from support.server import NEWER_PEERS, ServerDied, tool
from support.wait import wait_for_info, wait_until

FIXTURES = Path(__file__).parents[1] / "fixtures"
STOCK_FILES = [path for peer in NEWER_PEERS for path in Path(peer).parent.parent.glob("etc/redis.conf")]
PEERS = pytest.mark.parametrize("peer", NEWER_PEERS, ids=[Path(path).name for path in NEWER_PEERS])
NO_PATHS = {"pidfile": "", "logfile": "", "daemonize": "no"}


def start_with(new_server, path):
    assert "\n0 wrong" in "\n" + tool("--check-config", path, "--dir", path.parent, "--logfile", "")
    return new_server(config_file=path, args=NO_PATHS)


@pytest.mark.parametrize("source", [*sorted(FIXTURES.glob("*-defaults.conf")), *STOCK_FILES], ids=lambda path: path.name)
def test_a_file_of_a_peer_loads_and_can_be_rewritten(new_server, tmp_path, source):
    path = tmp_path / source.name
    path.write_text(re.sub(r"(?m)^dir .*", "", source.read_text()))  # the package names a directory that it does not create
    client = start_with(new_server, path).client()
    assert client.do("CONFIG REWRITE") == "OK"
    start_with(new_server, path)


@PEERS
def test_every_directive_and_word_of_a_peer_is_known(new_server, peer):
    theirs, ours = new_server(program=peer).client(), new_server().client()
    for name in pairs(theirs.do("CONFIG GET *")).keys() - {b"dir", b"bind"}:
        assert ours("CONFIG", "GET", name), name
        before = theirs("CONFIG", "GET", name)[1]
        _, is_enum, words = theirs("CONFIG", "SET", name, "?").partition("one of the following: ")
        if is_enum:
            assert set(words.split(", ")) <= set(ours("CONFIG", "SET", name, "?").partition("following: ")[2].split(", ")), name
        theirs("CONFIG", "SET", name, before)


@PEERS
def test_what_a_peer_saves_has_the_same_meaning(new_server, tmp_path, peer):
    path, users = tmp_path / "peer.conf", tmp_path / "users.acl"
    path.write_text(f"aclfile {users}\nrename-command MODULE ''\nslowlog-max-len 7\n")
    users.touch()
    theirs = new_server(program=peer, config_file=path).client()
    assert theirs.pipeline("CONFIG SET masterauth secret slowlog-log-slower-than 5", "CONFIG REWRITE",
                           "ACL SETUSER u on >x %R~a* &b +@all -@admin -module|load +config|get (+set ~c)", "ACL SAVE") == ["OK"] * 4
    ours = start_with(new_server, path).client()
    for name in ("masterauth", "slowlog-log-slower-than", "slowlog-max-len"):
        assert ours("CONFIG", "GET", name) == theirs("CONFIG", "GET", name)
    assert ours.do("ACL LIST") == [line.replace(b" alldbs", b"") for line in theirs.do("ACL LIST")]


@pytest.fixture
def private(new_server):
    return new_server(shards=2, args={"enable-debug-command": "yes"})


def test_aliases_share_their_value(private):
    client = private.client()
    for alias, name in [("primaryauth", "masterauth"), ("primaryuser", "masteruser"),
                        ("commandlog-execution-slower-than", "slowlog-log-slower-than"),
                        ("commandlog-slow-execution-max-len", "slowlog-max-len")]:
        assert client("CONFIG", "SET", alias, 5000) == "OK"
        assert client("CONFIG", "GET", name)[1] == b"5000"


def test_config_set_logs_tuning_and_refuses_missing_features(private):
    client = private.client()
    assert client.do("CONFIG SET dual-channel-replication-enabled yes repl-diskless-load flush-before-load") == "OK"
    assert "'dual-channel-replication-enabled' is accepted but has no effect" in private.log_since_start()
    for setting in ("import-mode yes", "rdma-port 1", "cluster-announce-client-ipv4 10.0.0.1", "aof-disable-auto-gc yes"):
        assert "is not supported by this server" in client.do(f"CONFIG SET {setting}")


@pytest.mark.parametrize("line, error", [
    ('rename-command MODULE ""\nrename-command vadd x\nuser a on nopass +@all -module -vsim -@search -json.set', None),
    ("cluster-databases 4", None),
    ("cluster-databases 4\ncluster-enabled yes", "cluster-databases must be 1"),
    ('rename-command FLUSHAL ""', "No such command"),
    ("user a +@all -flushal", "Unknown command"),
    ("unixsocket s\nunixsocketgroup no-such-group", "there is no group"),
])
def test_check_config(tmp_path, line, error):
    (tmp_path / "a.conf").write_text(line)
    assert (error or "0 wrong") in tool("--check-config", tmp_path / "a.conf", code=bool(error))


def test_new_streams_take_the_idmp_limits(private):
    client = private.client()
    client.pipeline("XADD old IDMP p i * f v", "CONFIG SET stream-idmp-duration 7 stream-idmp-maxsize 1", "XGROUP CREATE t g $ MKSTREAM")
    client.pipeline("XADD s IDMP p 1 * f v", "XADD s IDMP p 2 * f v", "XADD s IDMP p 1 * f v")
    assert client.do("XLEN s") == 3
    assert [pairs(client("XINFO", "STREAM", key))[b"idmp-duration"] for key in ("old", "s", "t")] == [100, 7, 7]


def test_availability_zone_is_reported_if_set(private):
    client = private.client()
    assert b"availability_zone" not in client("HELLO")
    assert client.do("CONFIG SET availability-zone west") == "OK"
    assert pairs(client("HELLO"))[b"availability_zone"] == b"west"
    assert info_dict(client.do("INFO server"))["availability_zone"] == "west"


def test_log_formats(private):
    client = private.client()

    def line(log_format, timestamp):
        assert client("CONFIG", "SET", "log-format", log_format, "log-timestamp-format", timestamp) == "OK"
        client("DEBUG", "LOG", b'a"b\n\xff')
        return private.log_since_start().splitlines()[-1]

    entry = json.loads(line("json", "milliseconds"))
    assert entry.pop("timestamp").isdigit()
    assert entry == {"pid": private.process.pid, "role": "primary", "level": "warning", "message": 'DEBUG LOG: a"b\n\xff'}
    assert client.do("REPLICAOF 127.0.0.1 1") == "OK"
    line("logfmt", "iso8601")
    assert re.search(r'^pid=\d+ role=replica timestamp="\d{4}-\d\d-\d\dT[\d:.]{12}[+-]\d\d:\d\d" level=warning message="DEBUG LOG: a\\"b',
                     private.log_since_start(), re.MULTILINE)


@pytest.mark.parametrize("hide", ["yes", "no"])
def test_user_data_is_hidden_from_the_log(new_server, hide):
    server = new_server(args={"hide-user-data-from-log": hide, "loglevel": "verbose"})
    client = server.client()
    assert client.pipeline("CLIENT SETNAME private-name", "SET private-key some-value", "SAVE") == ["OK"] * 3
    client.send_raw(b"*x\r\n")
    wait_until(lambda: "Protocol error" in server.log_since_start())
    assert ("private-name" in server.log_since_start()) == (hide == "no")
    server.terminate()
    snapshot = server.data_dir / "dump.rdb"
    snapshot.write_bytes(snapshot.read_bytes().partition(b"value")[0])
    assert server.start(wait=False).wait_for_exit() == 1
    assert "cannot be loaded" in server.log_since_start()
    assert ("private-key" in server.log_since_start()) == (hide == "no")


def test_strict_version_check_refuses_future_versions(private):
    client = private.client()
    future = b"\x00\x01v" + struct.pack("<HQ", 18, 0)
    assert client("RESTORE", "k", 0, future) == "OK"
    assert client.pipeline("CONFIG SET rdb-version-check strict", "SAVE") == ["OK", "OK"]
    assert client("RESTORE", "l", 0, future) == "ERR DUMP payload version or checksum are wrong"
    assert client("RESTORE", "l", 0, client("DUMP", "k")) == "OK"
    private.terminate()
    snapshot = private.data_dir / "dump.rdb"
    snapshot.write_bytes(b"REDIS0018" + snapshot.read_bytes()[9:-8] + bytes(8))
    assert private.start(wait=False, args={"rdb-version-check": "strict"}).wait_for_exit() == 1
    assert "too new" in private.log_since_start()
    assert private.start(args={"rdb-version-check": "relaxed"}).client()("GET", "k") == b"v"


def test_a_scan_continues_on_a_server_with_the_same_hash_seed(new_server):
    clients = [new_server(shards=2, args={"hash-seed": "seed"}).client() for _ in range(2)]
    keys = [f"k{n}".encode() for n in range(2000)]
    for client, order in zip(clients, (keys, keys[::-1])):
        client("MSET", *[word for key in order for word in (key, "v")])
    cursor, seen = b"0", set()
    while cursor != b"0" or not seen:
        clients.reverse()
        cursor, found = clients[0]("SCAN", cursor, "COUNT", 50)
        seen.update(found)
    assert seen == set(keys)


def test_the_unix_socket_gets_its_group(new_server):
    allowed = [group for group in grp.getgrall() if os.getuid() == 0 or group.gr_gid in (os.getgid(), *os.getgroups())]
    if not allowed:
        pytest.skip("this user's groups have no names")
    server = new_server(unix=True, args={"unixsocketgroup": allowed[-1].gr_name})
    assert os.stat(server.unix_path).st_gid == allowed[-1].gr_gid


def test_the_socket_mark_is_set_or_stops_the_start(new_server):
    with socket.socket() as probe:
        try:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, 1)
        except PermissionError:
            with pytest.raises(ServerDied, match="cannot apply socket-mark-id"):
                new_server(args={"socket-mark-id": 7})
            return
    server = new_server(args={"socket-mark-id": 7})
    if shutil.which("ss"):
        with server.client():
            assert subprocess.check_output(["ss", "-Hte", f"sport = :{server.port} and fwmark = 7"])


def test_bgsave_cancel(new_server):
    server = new_server(shards=2, args={"rdb-key-save-delay": 100000})
    client = server.client()
    assert client.do("BGSAVE CANCEL") == "ERR Background saving is currently not in progress or scheduled"
    client("MSET", *range(4000))
    assert client.pipeline("BGSAVE", "BGSAVE CANCEL") == ["Background saving started", "Background saving cancelled"]
    wait_for_info(client, "persistence", "rdb_bgsave_in_progress", 0)
    assert info_dict(client.do("INFO persistence"))["rdb_last_bgsave_status"] == "ok"
    assert not list(server.data_dir.glob("*.rdb"))
    assert client.pipeline("BGREWRITEAOF", "BGSAVE SCHEDULE", "BGSAVE CANCEL")[1:] == [
        "Background saving scheduled", "Scheduled background saving cancelled"]
    assert client.do("SHUTDOWN FAILOVER").startswith("ERR SHUTDOWN FAILOVER is only supported in cluster mode")


def test_maxmemory_scripts_evicts_only_older_scripts_of_eval(private):
    """Valkey 9.2, from its release notes."""
    client = private.client()
    assert client.do("CONFIG SET maxmemory-scripts 25000") == "OK"
    loaded = client("SCRIPT", "LOAD", "--" + "x" * 30000)
    for number, (size, cached) in enumerate([(10000, 2), (10000, 3), (10000, 3), (30000, 2)]):
        assert client("EVAL", f"return {number} --" + "x" * size, 0) == number
        assert info_dict(client.do("INFO memory"))["number_of_cached_scripts"] == str(cached)
    assert client("SCRIPT", "EXISTS", loaded) == [1]


def test_unixsocketperm_sets_the_mode_of_the_socket(new_server):
    """As in Redis 8.8, the umask does not apply."""
    server = new_server(unix=True, args={"unixsocketperm": "727"})
    assert os.stat(server.unix_path).st_mode & 0o777 == 0o727

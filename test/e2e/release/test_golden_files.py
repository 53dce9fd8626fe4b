"""Files that each version of Basalt wrote must load in every later one, with any number of shards.

Running this file as a program adds the set of the server under test (docs/CONTRIBUTING.md). Beside each file, NAME.txt describes what
its writer held in memory. It writes only what the set lacks, so it can also add a kind of file to the set of a released version.
"""

import hashlib
import itertools
import os
import re
import shutil
import struct
from contextlib import closing
from pathlib import Path

import pytest

from support import data_types, flash, keys_file, sample_data, sentinel, similar_values
from support.cluster import create_cluster
from support.fake_primary import FakePrimary
from support.rdb_bytes import crc64, rdb_file
from support.resp import Error, info_dict
from support.server import Server, ServerDied, free_port, tool
from support.wait import wait_for_info, wait_until

GOLDEN = Path(__file__).with_name("golden")
SETS = pytest.mark.parametrize("files", sorted(GOLDEN.glob("[0-9]*")), ids=lambda path: path.name)
SETS_SINCE_0_2 = pytest.mark.parametrize("files", sorted(path.parent for path in GOLDEN.glob("*/backupdir")), ids=lambda path: path.name)
SETS_SINCE_0_3 = pytest.mark.parametrize("files", sorted(path.parent for path in GOLDEN.glob("*/cache")), ids=lambda path: path.name)
SHARDS = pytest.mark.parametrize("shards", [1, 4, 16])
DEBUG = {"enable-debug-command": "yes"}
ALWAYS = {"appendonly": "yes", "appendfsync": "always"}
GROUP = ALWAYS | {"min-replicas-to-ack": 1}
JOURNAL_BYTES = 8 << 20
FLASH = DEBUG | {"flash-dir": ".", "flash-spill-all": "yes"}
CACHE = {"maxmemory": "64mb", "maxmemory-policy": "allkeys-lru"}
SCRIPT = "return 'kept'"
PRELOAD = {"preload-file": "rdb:/proc/self/cwd/backup.rdb"}  # the same absolute path in any directory
SETTINGS = {"maxmemory": "100mb", "maxmemory-policy": "allkeys-lfu", "save": "900 1 60 5000", "notify-keyspace-events": "Ex",
            "client-output-buffer-limit": "pubsub 1mb 512kb 9", "masterauth": 'a "b"\tc', "latency-tracking-info-percentiles": "50 99.9"}

# For each type of Redis's modules: the commands that write the key %k, and those that read it.
MODULE_TYPES = {
    "json": (['JSON.SET %k $ {"a":[1,-2.5,null,true],"b":{"c":"é"}}', "JSON.ARRAPPEND %k $.a {}", "JSON.NUMINCRBY %k $.a[0] 2"], ["JSON.GET %k"]),
    "bloom": (["BF.RESERVE %k 0.001 2", "BF.MADD %k a b c d e"], ["BF.MEXISTS %k a e z", "BF.CARD %k"]),
    "cuckoo": (["CF.INSERT %k CAPACITY 16 ITEMS a a b c", "CF.DEL %k b"], ["CF.MEXISTS %k a b c", "CF.COUNT %k a"]),
    "cms": (["CMS.INITBYDIM %k 16 3", "CMS.INCRBY %k a 5 b 7"], ["CMS.QUERY %k a b z"]),
    "topk": (["TOPK.RESERVE %k 2", "TOPK.ADD %k a a a b b c"], ["TOPK.LIST %k WITHCOUNT"]),
    "tdigest": (["TDIGEST.CREATE %k", "TDIGEST.ADD %k 1 2.5 4 8 16"], ["TDIGEST.QUANTILE %k 0 0.5 1"]),
    "timeseries": (["TS.CREATE %k LABELS name %k", "TS.CREATE %k:sum", "TS.CREATERULE %k %k:sum AGGREGATION sum 10",
                    "TS.MADD %k 1 1.5 %k 12 2 %k 3 4"], ["TS.MRANGE - + FILTER name=%k", "TS.RANGE %k:sum - + LATEST"]),
    "vectorset": (['VADD %k VALUES 2 1 0 a SETATTR {"n":1}', "VADD %k VALUES 2 0 1 b", "VADD %k VALUES 2 1 1 c", "VREM %k b"],
                  ["VSIM %k ELE c", "VGETATTR %k a"]),
}

# Like MODULE_TYPES, for what version 0.2.0 has added.
TYPES_OF_0_2 = {
    "suggestions": (["FT.SUGADD %k Hello 2 PAYLOAD p", "FT.SUGADD %k help 1", "FT.SUGADD %k help 4 INCR", "FT.SUGADD %k hex 9", "FT.SUGDEL %k hex"],
                    ["FT.SUGGET %k he WITHPAYLOADS", "FT.SUGLEN %k"]),
    **{f"set:{size}": ([f"SADD %k a b c {member}", "SPEXPIREAT %k 9000000000000 MEMBERS 2 a b", "SPERSIST %k MEMBERS 1 b"],
                       ["SCARD %k", "SPEXPIRETIME %k MEMBERS 3 a b c"]) for size, member in (("small", "d"), ("large", "d" * 100))},
    "blessed": (["MSET %k 1 %k:not 2", "BLESS SET %k NO-EVICT", "BLESS SET %k:not NO-EVICT", "BLESS CLEAR %k:not NO-EVICT"],
                ["BLESS GET %k", "BLESS GET %k:not"]),
    "set:added": (["SADDEX %k PXAT 9000000000000 MEMBERS 2 a b", "COPY %k %k:copy"], ["SPEXPIRETIME %k:copy MEMBERS 2 a b"]),
    "cms:small": (["CMS.INITBYDIM %k 16 3 CELL_SIZE 1", "CMS.INCRBY %k a 250 a -3 a 9"], ["CMS.QUERY %k a", "CMS.INFO %k"]),
    "zmove": (["ZADD %k 1 a 2 b 3 c 4 d", "ZMOVE %k {%k}to MIN", "BZMOVE %k {%k}to MAX 0", "ZMOVEMEMBER %k {%k}to MEMBERS 1 b"],
              ["ZRANGE %k 0 -1", "ZRANGE {%k}to 0 -1"]),
}


def version():
    return re.search(r"basalt_version=(\S+)", tool("--version"))[1]


def is_at_least(*numbers):
    return tuple(map(int, version().split("."))) >= numbers


def describe_data(client):
    """One line for each key. Long values are hashed."""
    found, lines = sample_data.describe(client), []
    functions = found.pop("functions")
    for (db, key), (kind, value, deadline_ms, _) in found.items():
        text = repr(value[0][b"entries"] if key.endswith(b"producers") else value)  # the IDs of producers expire
        if kind == "hash":
            text = repr([sorted(part.items()) for part in value])
        if kind == "set":  # TYPES_OF_0_2 has the TTLs of members
            text = repr(list(value))
        lines.append(f"{db} {key.decode()} {kind} {deadline_ms} {text if len(text) < 200 else hashlib.sha256(text.encode()).hexdigest()}")
    return [*lines, repr(functions)]


def describe_search(client):
    """Queries each index by its alias."""
    return [repr(client("FT.SEARCH", f"alias:{name}", "runs @g:{X} @n:[1 3]", "SORTBY", "n", "TIMEOUT", 0)) for name in sorted(client("FT._LIST"))]


def describe_types(client):
    run = sample_data.Filler(client)
    types = MODULE_TYPES | (TYPES_OF_0_2 if client("EXISTS", "saved:suggestions") else {})
    commands = [read.replace("%k", f"{name}:{kind}") for name in ("saved", "logged") for kind, (_, reads) in types.items() for read in reads]
    return [f"{command} {run(*command.split())!r}" for command in commands]


def describe_indexed(client):
    """All keys, and those of each index."""
    def found(name):
        return sorted(client("FT.SEARCH", name, "*", "NOCONTENT", "TIMEOUT", 0)[1:])

    return [repr(sorted(client("KEYS", "*"))), *(f"{name} {found(name)}" for name in sorted(client("FT._LIST")))]


def describe_crashed(client):
    return [*describe_indexed(client), repr(client("GET", "last"))]


def member_record(client):
    return info_dict(client("INFO", "replication"))["acceptor"].split("-")


def describe_member(client):
    """The node's identity, the term that it has promised, and its data."""
    wait_until(lambda: member_record(client)[1] != "0")  # a node shows its promise once it has saved it
    return [*member_record(client)[:2], str(client("DBSIZE"))]


def describe_users(client):
    """What a user may do by its role and by its own rules."""
    commands = ("GET app:1", "GET other", "SET app:1 1", "SET own 1")
    return [client("AUTH", "report", "secret"), *(f"{command} {not isinstance(client(*command.split()), Error)}" for command in commands)]


def describe_settings(client):
    return [*(repr(client("CONFIG", "GET", name)) for name in SETTINGS), *describe_users(client)]


def describe_cluster(client):
    """What nodes.conf keeps, without the node's own address, which the test changes."""
    nodes = [line.split() for line in client("CLUSTER", "NODES").decode().splitlines()]
    lines = [" ".join([f[0], "myself" if "myself" in f[2] else f[1], re.search("master|slave", f[2])[0], f[3], f[6], *f[8:]]) for f in nodes]
    return [*sorted(lines), info_dict(client("CLUSTER", "INFO"))["cluster_current_epoch"], client("CLUSTER", "MYSHARDID").decode()]


def describe_sentinel(client):
    master = sentinel.fields(client("SENTINEL", "MASTER", "m"))
    lines = [f"{name} {master[name]}" for name in ("ip", "port", "quorum", "config-epoch", "down-after-milliseconds", "failover-timeout")]
    for kind in ("REPLICAS", "SENTINELS"):
        lines += sorted(f"{kind} {member['name']} {member['port']}" for member in map(sentinel.fields, client("SENTINEL", kind, "m")))
    return [*lines, client("SENTINEL", "MYID").decode()]


def expected(path):
    return path.with_name(path.name + ".txt").read_text().splitlines()


def test_this_version_has_a_set():
    assert (GOLDEN / version()).is_dir(), "see docs/CONTRIBUTING.md"


@SETS
@SHARDS
def test_the_snapshot_loads(new_server, files, shards):
    server = new_server(start=False, shards=shards, args=DEBUG)
    shutil.copy(files / "dump.rdb", server.data_dir)
    assert describe_data(server.start().client()) == expected(files / "dump.rdb")


@SETS
@SHARDS
def test_the_aof_loads_and_can_be_continued(new_server, files, shards):
    server = new_server(start=False, shards=shards, args=DEBUG | {"appendonly": "yes", "aof-load-truncated": "no"})
    shutil.copytree(files / "appendonlydir", server.data_dir / "appendonlydir")
    assert server.start().client()("MSET", "new:a", 1, "new:b", 2) == "OK"
    assert server.terminate() == 0
    client = server.start().client()
    assert client("DEL", "new:a", "new:b") == 2
    assert describe_data(client) == expected(files / "appendonlydir")


@SETS
@SHARDS
@pytest.mark.parametrize("name, describe", [("search", describe_search), ("types", describe_types)])
def test_search_indexes_and_module_types_load(new_server, files, shards, name, describe):
    server = new_server(start=False, shards=shards, args={"appendonly": "yes", "appenddirname": name, "aof-load-truncated": "no"})
    shutil.copytree(files / name, server.data_dir / name)
    assert describe(server.start().client()) == expected(files / name)


@SETS_SINCE_0_2
@SHARDS
def test_the_backup_loads(new_server, files, shards):
    server = new_server(shards=shards, args={"preload-file": f"aof:{files}/backupdir/appendonly.aof.manifest"})
    assert describe_types(server.client()) == expected(files / "backupdir")


@SETS_SINCE_0_2
@SHARDS
@pytest.mark.parametrize("name, describe", [("skipping", describe_indexed), ("crashed", describe_crashed)])
def test_skip_marks_and_the_commit_journal_load(new_server, files, shards, name, describe):
    server = new_server(start=False, shards=shards, args={"appendonly": "yes", "appenddirname": name})
    shutil.copytree(files / name, server.data_dir / name)
    for journal in server.data_dir.glob("crashed/*.journal"):
        os.truncate(journal, JOURNAL_BYTES)
    assert describe(server.start().client()) == expected(files / name)


@SETS_SINCE_0_2
def test_the_group_state_loads(new_server, files):
    server = new_server(start=False, args=GROUP | {"replicaof": ["127.0.0.1", 1]})
    shutil.copytree(files / "member", server.data_dir, dirs_exist_ok=True)
    assert describe_member(client := server.start().client()) == expected(files / "member")
    assert member_record(client)[2] == "0" and "unreadable" not in server.log()  # copies prove nothing


def test_the_checkpoint_ranks_the_data_of_a_member_that_has_crashed_under_0_2(new_server):
    server = new_server(start=False, args=GROUP | {"replicaof": ["127.0.0.1", 1]})
    shutil.copytree(GOLDEN / "0.2.0/member", server.data_dir, dirs_exist_ok=True)
    file = server.data_dir / "group-dump.rdb.state"
    record, _, *rest = file.read_bytes().splitlines(True)[:4]
    text = b"".join([record.replace(b"-372-", b"-0-"), b"\n", *rest])
    file.write_bytes(text + b"%d\n" % crc64(text))
    assert member_record(server.start().client())[2:5] == ["0", "3226701829", "372"]


@SETS
def test_the_replication_position_loads(new_server, files):
    server = new_server(start=False, args={"appendonly": "yes"})
    shutil.copytree(files / "appendonlydir", server.data_dir / "appendonlydir")
    state = (files / "appendonlydir/.appendonly.aof.replication").read_bytes()
    head_bytes, _, history, start, _, unapplied_bytes = struct.unpack_from("<II40sqqQ", state)
    end = start + len(state) - 8 - head_bytes - unapplied_bytes
    fields = info_dict(server.start().client()("INFO", "replication"))
    assert (fields["master_replid2"], int(fields["second_repl_offset"])) == (history.decode(), end + 1)


@SETS_SINCE_0_2
@pytest.mark.parametrize("shards, args", [(1, CACHE), (4, {}), (16, CACHE)], ids=["1-cache", "4-noeviction", "16-cache"])
def test_the_keys_file_loads_with_its_flash_file_and_can_be_continued(new_server, flash_dir, files, shards, args):
    server = new_server(start=False, shards=shards, tier={}, args=FLASH | {"flash-size": "16mb"} | args, data_dir=flash_dir()["flash-dir"])
    keys_file.unpack(files / "flash", server.data_dir)
    keys_file.bind_token(server.data_dir)
    history, *data = expected(files / "flash")
    assert info_dict(server.start().client()("INFO", "replication"))["master_replid2"] == history
    assert server.terminate() == 0
    client = server.start().client()
    assert int(info_dict(client("INFO", "flash"))["flash_keys"]) > 20 and describe_data(client) == data


@SETS_SINCE_0_3
@SHARDS
def test_the_keys_file_of_a_cache_loads(new_server, files, shards):
    server = new_server(start=False, shards=shards, tier={}, args=similar_values.ON | CACHE | {"maxmemory-policy": "allkeys-auto"})
    keys_file.unpack(files / "cache", server.data_dir)
    path = server.data_dir / "dump.rdb.keys"
    keys_file.bind_trailer(path, keys_file.birth_time(path) or path.stat().st_ino)
    client = server.start().client()
    assert similar_values.stat(client, "compression_dictionaries") == 1
    assert client("EVALSHA", hashlib.sha1(SCRIPT.encode()).hexdigest(), 0) == b"kept"
    assert describe_data(client) == expected(files / "cache")


@SETS_SINCE_0_2
def test_the_record_of_a_restore_prevents_its_repetition(new_server, files):
    server = new_server(start=False, args=PRELOAD)
    for name, copy in ("dump.rdb.preloaded", "dump.rdb.preloaded"), ("dump.rdb", "backup.rdb"), ("dump.rdb", "dump.rdb"):
        shutil.copy(files / name, server.data_dir / copy)
    with pytest.raises(ServerDied, match="an earlier start has already restored it"):
        server.start()


@SETS
def test_the_rewritten_configuration_loads(new_server, files, tmp_path):
    server = new_server(start=False, config_file=shutil.copy(files / "basalt.conf", tmp_path))
    server.command = lambda: [server.program, server.config_file, "--port", str(server.port)]
    assert describe_settings(server.start().client()) == expected(files / "basalt.conf")


@SETS
def test_the_users_and_roles_load(new_server, files):
    assert describe_users(new_server(args={"aclfile": files / "users.acl"}).client()) == expected(files / "users.acl")


@SETS
@SHARDS
def test_the_cluster_state_loads(new_server, files, shards):
    server = new_server(start=False, shards=shards, args={"cluster-enabled": "yes", "cluster-port": free_port()})
    shutil.copy(files / "nodes.conf", server.data_dir)
    assert describe_cluster(server.start().client()) == expected(files / "nodes.conf")


@SETS
def test_the_sentinel_state_loads(files):
    with sentinel.Node(re.sub(r"(?m)^port .*", "", (files / "sentinel.conf").read_text()).splitlines(), flags=["--sentinel"]) as node:
        assert describe_sentinel(node) == expected(files / "sentinel.conf")


# ---- writing a set ----

def write_values(client, profile):
    run = sample_data.Filler(client)
    for part in ("strings", "lists", "sets", "hashes", "streams", "producers"):
        getattr(sample_data, f"fill_{part}")(run, profile)
    run("RPUSH", f"{profile}:list:large", *(f"element {i}" for i in range(1000)))
    run("XADD", f"{profile}:stream:ambiguous", "1-1", "field", "x" * 16378)  # the two formats of listpacks differ at this length
    run("ARSET", f"{profile}:array", 0, *sample_data.NUMBERS, *sample_data.TEXTS, *sample_data.FRACTIONS)
    run("ARMSET", f"{profile}:array:sparse", 5, "a", 2**40, "b")
    run("ARRING", f"{profile}:array:ring", 3, *"abcde")


def write_across_shards(client, profile):
    run, keys = sample_data.Filler(client), [f"{profile}:across:{i}" for i in range(8)]
    run("MSET", *(word for key in keys for word in (key, 1)))
    run("MULTI")
    for key in keys:
        run("INCRBY", key, 10)
    run("EXEC")
    run("EVAL", "for i, key in ipairs(KEYS) do redis.call('INCRBY', key, 100 * i) end", len(keys), *keys)
    run("RENAME", keys[0], f"{profile}:renamed")
    run("COPY", keys[1], f"{profile}:copied", "DB", 7)
    run("BITOP", "XOR", f"{profile}:xor", *keys[2:5])
    run("DEL", *keys[5:7])
    run("SWAPDB", 7, 8)


def keep(source, files, description, ports=()):
    """`ports` become 1, 2 and so on, so that a server that loads the file cannot reach the servers of other tests."""
    def renumber(text):
        return re.sub(r"\b\d{4,5}\b", lambda word: str(ports.index(int(word[0])) + 1) if int(word[0]) in ports else word[0], text)

    if ports:
        (files / source.name).write_text(renumber(source.read_text()))
    else:
        (shutil.copytree if source.is_dir() else shutil.copy)(source, files / source.name)
    (files / f"{source.name}.txt").write_text(renumber("\n".join(description)) + "\n")


def write_data(start, files):
    """The AOF has a base, the frames of a replica, those of each fsync policy, and generations of 4 and of 3 shards."""
    primary = start(shards=4, args=DEBUG)
    client = primary.client()
    write_values(client, "default")
    sample_data.fill(client, is_fixture=True)
    write_values(client := primary.client(), "lowered")  # fill has lowered the limits of the compact encodings
    assert client("SAVE") == "OK"
    keep(primary.data_dir / "dump.rdb", files, describe_data(client))

    server = start(shards=4, args=DEBUG | {"appendonly": "yes", "aof-timestamp-enabled": "yes"})
    assert server.client()("REPLICAOF", "127.0.0.1", primary.port) == "OK"
    wait_until(lambda: (info := info_dict(server.client()("INFO")))["master_link_status"] == "up" and
               info["aof_rewrite_in_progress"] == info["aof_rewrite_scheduled"] == "0")
    write_across_shards(client, "replicated")
    assert client("WAIT", 1, 0) == 1 and (client := server.client())("REPLICAOF", "NO", "ONE") == "OK"
    write_values(client, "logged")
    write_across_shards(client, "everysec")
    assert server.terminate() == 0
    client = server.start(shards=3, args={"appendfsync": "always"}).client()
    write_across_shards(client, "always")
    assert client("FUNCTION", "LOAD", sample_data.LIBRARY.replace("kept", "logged")) == b"logged"
    description = describe_data(client)
    assert server.terminate() == 0
    keep(server.data_dir / "appendonlydir", files, description)


def write_search(start, files):
    """An AOF with one index in its base, and one in its segments."""
    server = start(shards=2, args={"appendonly": "yes", "appenddirname": "search"})
    run = sample_data.Filler(client := server.client())
    for name in ("saved", "logged", "dropped"):
        run(*f"FT.CREATE {name} PREFIX 1 {name}: FILTER @n!=2 SCHEMA t TEXT n NUMERIC SORTABLE p GEO".split())
        run(*f"FT.ALTER {name} SCHEMA ADD tags AS g TAG SEPARATOR ; v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2".split())
        run("FT.ALIASADD", f"alias:{name}", name)
        for n in range(5):
            run("HSET", f"{name}:{n}", "t", "running", "n", n, "tags", "x;y")
        if name == "saved":
            run("BGREWRITEAOF")
            wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
    run("FT.DROPINDEX", "dropped", "DD")
    description = describe_search(client)
    assert server.terminate() == 0
    keep(server.data_dir / "search", files, description)


def write_skipping(start, files):
    """The AOF of a cluster node. Its base and its segments each have a skip mark and a revision of the definitions."""
    node, source = create_cluster(start, 2, args={"appendonly": "yes", "appenddirname": "skipping"})
    assert node("HSET", "{b}saved", "t", "x") == source("HSET", "{a}moved", "t", "x") == 1
    data_types.run(node.client, ["FT.CREATE saved SKIPINITIALSCAN SCHEMA t TAG", "HSET {b}between t x", "BGREWRITEAOF"])
    wait_for_info(node.client, "persistence", "aof_rewrite_in_progress", 0)
    data_types.run(node.client, ["FT.CREATE logged SKIPINITIALSCAN SCHEMA t TAG", "HSET {b}new t x"])
    slot = node("CLUSTER", "KEYSLOT", "a")
    assert node("CLUSTER", "SETSLOT", slot, "IMPORTING", source.id) == source("CLUSTER", "SETSLOT", slot, "MIGRATING", node.id) == "OK"
    assert source("MIGRATE", "127.0.0.1", node.port, "{a}moved", 0, 60000) == "OK"
    assert node("CLUSTER", "SETSLOT", slot, "NODE", node.id) == source("CLUSTER", "SETSLOT", slot, "NODE", node.id) == "OK"
    description = describe_indexed(node.client)
    assert node.server.terminate() == 0
    keep(node.server.data_dir / "skipping", files, description)


def write_crashed(start, files):
    """An AOF after a power cut: only the commit journal has the last write. It also has the note that makes an index scan."""
    server = start(shards=2, args=ALWAYS | {"appenddirname": "crashed"})
    client, directory = server.client(), server.data_dir / "crashed"
    with closing(FakePrimary()) as fake:
        client("REPLICAOF", "127.0.0.1", fake.port)
        fake.accept()
        fake.send_rdb(rdb_file(10))
        fake.apply()
        wait_until(lambda: (info := info_dict(client("INFO")))["aof_rewrite_in_progress"] == info["aof_rewrite_scheduled"] == "0")
        fake.apply("HSET old t x", "FT.CREATE scanned SKIPINITIALSCAN SCHEMA t TAG", "FT.ALIASDEL basalt-note:scan:scanned")
    assert client("REPLICAOF", "NO", "ONE") == "OK"
    writers = [server.client() for _ in range(16)]  # a lone one does not use the journal
    (journal,) = directory.glob("*.journal")
    for number in itertools.count():
        for i, writer in enumerate(writers):
            writer.send("SET", "last", f"<{number}.{i}>")
        assert all(writer.reply() == "OK" for writer in writers)
        if (last := client("GET", "last")) in journal.read_bytes():
            break
    description = describe_crashed(client)
    server.kill()
    for segment in directory.glob("*.seg"):
        segment.write_bytes(segment.read_bytes().partition(last)[0])
    assert journal.stat().st_size == JOURNAL_BYTES
    journal.write_bytes(journal.read_bytes().rstrip(b"\0"))  # the test appends the zeros again
    keep(directory, files, description)


def write_member(start, files):
    """The state file and the AOF of a replica under min-replicas-to-ack."""
    primary, replica = create_cluster(start, 1, 1, args=GROUP)
    server = replica.server
    wait_until(lambda: primary("SET", "key", 1) == "OK")
    wait_until(lambda: replica("DBSIZE") == 1)
    description = describe_member(server.client())
    assert server.terminate() == 0
    shutil.copytree(server.data_dir / "appendonlydir", server.data_dir / "member/appendonlydir")
    shutil.copy(server.data_dir / "group-dump.rdb.state", server.data_dir / "member")
    keep(server.data_dir / "member", files, description)


def write_types(start, files):
    """An AOF and a backup. Each has every type in its base, and in the writes after that."""
    server = start(shards=2, args={"appendonly": "yes", "appenddirname": "types"})
    run = sample_data.Filler(client := server.client())
    for name in ("saved", "logged"):
        for kind, (writes, _) in (MODULE_TYPES | TYPES_OF_0_2).items():
            for write in writes:
                run(*write.replace("%k", f"{name}:{kind}").split())
        if name == "saved":
            run("BGREWRITEAOF")
            wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
            run("BACKUP", "START")
            wait_until(lambda: client("BACKUP", "LIST"))
    run("BACKUP", "SEAL")
    description = describe_types(client)
    assert server.terminate() == 0
    keep(server.data_dir / "types", files, description)
    keep(server.data_dir / "backupdir", files, description)


def write_users(start, files):
    server = start(start=False)
    (path := server.data_dir / "users.acl").touch()
    client = server.start(args={"aclfile": path}).client()
    with_role = ("SETROLE reader ~app:* +@read", "SETUSER report on >secret role=reader ~own +set")
    for command in (*(with_role if is_at_least(0, 2) else ["SETUSER report on >secret ~app:* +@read ~own +set"]), "SAVE"):
        assert client("ACL", *command.split()) == "OK"
    keep(path, files, describe_users(client))


def write_settings(start, files):
    """The file after CONFIG REWRITE, without the options by which the tests start a server."""
    server = start(start=False)
    server.config_file = path = server.data_dir / "basalt.conf"
    path.write_text("# a comment\nmaxmemory 1gb\n")
    client = server.start().client()
    assert all(client("CONFIG", "SET", name, value) == "OK" for name, value in SETTINGS.items())
    assert client.pipeline("ACL SETUSER report on >secret ~app:* +@read ~own +set", "CONFIG REWRITE") == ["OK"] * 2
    path.write_text(re.sub(r"(?m)^(dir|port) .*\n", "", path.read_text()))
    keep(path, files, describe_settings(client))


def write_preloaded(start, files):
    server = start(start=False, args=PRELOAD)
    shutil.copy(files / "dump.rdb", server.data_dir / "backup.rdb")
    shutil.copy(server.start().data_dir / "dump.rdb.preloaded", files)


def write_keys(client):
    """Each type and encoding that can leave RAM, and some that cannot, in databases that have been swapped."""
    run = sample_data.Filler(client)
    for db in (1, 0):
        run("SELECT", db)
        run("MSET", "number", 7, "plain", similar_values.noise(1)[0], "repeated", "abc" * 900, "long key " * 40, "x" * 300)
        run("SET", "expiring", "y" * 300, "PXAT", 9000000000000)
        for size, items in (("small", ["a" * 60, "b" * 60, "c" * 60]), ("large", [f"item {i} " * 12 for i in range(30)])):
            run("RPUSH", f"list:{size}", *items * 3)
            run("SADD", f"set:{size}", *items)
            run("ZADD", f"zset:{size}", *(word for pair in enumerate(items) for word in pair))
            for i in range(3):
                run("HSET", f"hash:{size}:{i}", *(word for item in items for word in (item, db)))
        run("SADD", "set:numbers", *range(200))
        run("XADD", "stream", "1-1", "field", db)
    run("SWAPDB", 0, 1)
    run("FUNCTION", "LOAD", sample_data.LIBRARY)


def keep_warm_files(server, files, name, paths, description):
    keys_file.pack([server.data_dir / path for path in paths], files / name)
    (files / f"{name}.txt").write_text("\n".join(description) + "\n")


def write_flash(start, files):
    """The keys file and the flash file of a primary. From 0.3 on, they also have a split value, and values in zstd's format."""
    server = start(args=FLASH | {"flash-size": "1mb"}, data_dir=flash.new_directory())
    server.owns_data_dir = True
    write_keys(client := server.client())
    if is_at_least(0, 3):
        assert client("SET", "split", b"".join(b"%05d" % i * 40 for i in range(500))) == "OK"
        wait_until(lambda: info_dict(client("INFO", "flash"))["flash_keys"] != "0")
        assert client("CONFIG", "SET", "compression-enabled", "yes") == "OK"
        similar_values.write(client, similar_values.records(5))
    description = describe_data(client)
    wait_for_info(start(args={"replicaof": ["127.0.0.1", server.port]}).client(), "replication", "master_link_status", "up")
    history = info_dict(client("INFO", "replication"))["master_replid"]
    assert server.terminate() == 0
    assert keys_file.settings_of(server.data_dir) in (server.data_dir / "basalt.flash").read_bytes()[:keys_file.HEADER_BYTES]
    keep_warm_files(server, files, "flash", ["basalt.keys", "basalt.flash"], [history, *description])


def write_cache(start, files):
    """The keys file of a server without a tier. It has a dictionary, compressed values, a script and the counts of allkeys-auto."""
    server, client = similar_values.start_compressed(start, CACHE | {"maxmemory-policy": "allkeys-auto", "warm-restart": "yes"})
    assert client("DEL", *(f"k:{i}" for i in range(10, similar_values.TRAINED))) and client("SCRIPT", "LOAD", SCRIPT)
    write_keys(client)
    description = describe_data(client)
    assert server.terminate() == 0
    keep_warm_files(server, files, "cache", ["dump.rdb.keys"], description)


def write_cluster(start, files):
    """The node is migrating one slot and importing another."""
    first, second, *_ = nodes = create_cluster(start, primaries=3, replicas=1)
    assert first("CLUSTER", "SETSLOT", 7, "MIGRATING", second.id) == first("CLUSTER", "SETSLOT", 6000, "IMPORTING", second.id) == "OK"
    assert first("CLUSTER", "SAVECONFIG") == "OK"
    keep(first.server.data_dir / "nodes.conf", files, describe_cluster(first), [port for node in nodes for port in (node.port, node.bus_port)])


def write_sentinel(_, files):
    """The group has had one failover."""
    group = sentinel.Deployment()
    try:
        group.add_data(program=None)
        replica = group.add_data(program=None)
        first, _ = group.add_sentinel("dir /"), group.add_sentinel()
        group.wait_for_discovery()
        assert first("SENTINEL", "FAILOVER", "m") == "OK"
        group.wait_for_primary(replica)
        wait_until(lambda: first.master()["flags"] == "master" and [r["port"] for r in first.members("REPLICAS")] == [str(group.data[0].port)])
        assert first("SENTINEL", "FLUSHCONFIG") == "OK"
        keep(Path(shutil.copy(first.file, first.data_dir / "sentinel.conf")), files, describe_sentinel(first),
             [node.port for node in group.data + group.sentinels])
    finally:
        group.stop()


# For each writer: a file that shows that it has run, and the first version that has such files.
WRITERS = {
    write_data: ("dump.rdb", 0, 1),
    write_search: ("search", 0, 1),
    write_skipping: ("skipping", 0, 2),
    write_crashed: ("crashed", 0, 2),
    write_member: ("member", 0, 2),
    write_types: ("types", 0, 1),
    write_users: ("users.acl", 0, 1),
    write_settings: ("basalt.conf", 0, 1),
    write_preloaded: ("dump.rdb.preloaded", 0, 2),
    write_flash: ("flash", 0, 2),
    write_cache: ("cache", 0, 3),
    write_cluster: ("nodes.conf", 0, 1),
    write_sentinel: ("sentinel.conf", 0, 1),
}


def main():
    files, servers = GOLDEN / version(), []
    files.mkdir(exist_ok=True)

    def start(start=True, **options):
        servers.append(Server(**options))
        return servers[-1].start() if start else servers[-1]

    try:
        for write, (name, *first_version) in WRITERS.items():
            if is_at_least(*first_version) and not (files / name).exists():
                write(start, files)
    finally:
        for server in servers:
            server.stop()


if __name__ == "__main__":
    main()

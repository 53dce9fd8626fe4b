"""What the probabilistic types need from the whole server. Their replies are compared with Redis's in test/compat."""

import random
import shutil
import struct
from contextlib import closing

import pytest

from support.fake_primary import FakePrimary
from support.pipelines import run_all as run
from support.replication import DEBUG, info, start_replica, wait_for_replicas
from support.resp import Error
from support.wait import wait_for_info

SOURCES = [f"source:{i}" for i in range(6)]  # on several shards
# Errors for single items, in commands that are propagated nevertheless.
REFUSED_ITEMS = ["CMS.INITBYDIM full 20 3", "CMS.INCRBY full a 4294967295 b 1", "BF.INSERT small CAPACITY 1 NONSCALING ITEMS a b", "BF.ADD small c",
                 "CF.RESERVE tiny 4 EXPANSION 0", "CF.INSERT tiny ITEMS a a a", "CF.ADD tiny a", "TOPK.RESERVE one 1", "TOPK.INCRBY one a 1 b x"]
LETTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"


def dumps(client):
    return {key: client("DUMP", key) for key in client("KEYS", "*")}


def payload(type_name, *fields):
    """For RESTORE, without a checksum. A field is a double, an unsigned number, or its encoded bytes."""
    name = sum(LETTERS.index(letter) << 6 * i for i, letter in enumerate(reversed(type_name)))
    body = b"".join(n if isinstance(n, bytes) else b"\x04" + struct.pack("<d", n) if isinstance(n, float) else b"\x02\x80" + struct.pack(">I", n) for n in fields)
    return b"\x07\x81" + struct.pack(">Q", name << 10) + body + b"\x00\x0a\x00" + bytes(8)


def write_and_read(client, rng):
    """Top-k decays at random, the digests are compressed, and both kinds of merge cross shards."""
    for _ in range(15):
        run(client, [("TOPK.ADD", "top", *(rng.randrange(50) for _ in range(20))), ("TOPK.INCRBY", "top", rng.randrange(50), 30),
                     *(("TDIGEST.ADD", f"t:{key}", rng.random(), rng.random()) for key in SOURCES),
                     *(("CMS.INCRBY", f"c:{key}", rng.randrange(50), 1) for key in SOURCES),
                     ("TDIGEST.QUANTILE", f"t:{SOURCES[0]}", 0.5), ("TDIGEST.MERGE", "t", 2, *(f"t:{key}" for key in rng.sample(SOURCES, 2))),
                     ("CMS.MERGE", "c", len(SOURCES), *(f"c:{key}" for key in SOURCES)), ("BF.ADD", "b", rng.random()), ("CF.ADD", "f", rng.random())])
    client.pipeline(*REFUSED_ITEMS)


def test_replicas_and_the_aof_have_the_same_bytes(new_server, seed):
    server = new_server(shards=4, args=DEBUG | {"appendonly": "yes"})
    client, rng = server.client(), random.Random(seed)
    run(client, ["CONFIG SET bf-initial-size 4 cf-initial-size 8", "TOPK.RESERVE top 5", "CMS.INITBYDIM c 20 3",
                 *(f"CMS.INITBYDIM c:{key} 20 3" for key in SOURCES), *(f"TDIGEST.CREATE t:{key} COMPRESSION 5" for key in SOURCES)])
    write_and_read(client, rng)
    replica = start_replica(new_server, server, None)
    wait_for_info(replica, "replication", "master_link_status", "up")
    run(client, ["DEL b f"])
    write_and_read(client, rng)
    wait_for_replicas(client)
    wanted = dumps(client)
    assert dumps(replica) == wanted and info(client, "sync_full") == "1"
    server.kill()
    assert dumps(server.start(shards=2).client()) == wanted


def test_acls_cover_every_key_and_kind_of_access(new_server):
    client = new_server(shards=3).client()
    run(client, ["CMS.INITBYDIM mine:c 5 2", "CMS.INITBYDIM secret 5 2", "CMS.INITBYDIM shown:c 5 2", "TDIGEST.CREATE hidden", "CF.ADD shown:f a",
                 "ACL SETUSER u on nopass ~mine:* %R~shown:* +@cms +@tdigest +@cuckoo", "AUTH u x"])
    assert client.do("CMS.MERGE mine:c 1 shown:c") == "OK"
    for line in "CMS.MERGE mine:c 2 shown:c secret", "TDIGEST.MERGE mine:t 1 hidden", "CF.ADD shown:f b", "CF.COMPACT shown:f", "BF.ADD mine:b a":
        assert client.do(line).code == "NOPERM", line
    assert client.do("CMS.MERGE mine:c 3 secret") == Error("CMS: wrong number of keys")


def test_maxmemory_is_checked_before_allocating(new_server):
    client = new_server(shards=2).client()
    limit = int(info(client, "used_memory")) + (20 << 20)
    run(client, [("CONFIG", "SET", "maxmemory", limit), "CMS.INITBYDIM old 3000000 1"])
    header = struct.pack("<QQQQHHH", 1, 1 << 20, 0, 10, 2, 20, 1)  # ten tables, of which each would fit
    for command in "BF.RESERVE k 0.01 10000000", "CMS.INITBYDIM k 3000000 1", "TOPK.RESERVE k 1 1000000 2 0.9", ("CF.LOADCHUNK", "k", 1, header), "COPY old k":
        assert client.pipeline(command)[0].code == "OOM", command
    run(client, ["CONFIG SET maxmemory-policy allkeys-lru"])
    assert client("CF.RESERVE", "k", 1 << 30).code == "OOM"
    assert client("KEYS", "*") == [b"old"]
    assert client.do("CMS.INITBYDIM k 3000000 1") == "OK"


def test_a_large_array_is_zero(new_server):
    client = new_server(shards=1).client()
    run(client, [("SET", "junk", b"\xff" * (3 << 20)), "APPEND junk x", "DEL junk", "BF.RESERVE reused 0.01 1500000"])
    assert not any(client("BF.SCANDUMP", "reused", 1)[1])
    run(client, ["CF.RESERVE k 1000000000", "CF.ADD k a"])
    assert client("MEMORY", "USAGE", "k") > 1 << 30


def test_a_large_and_mostly_unused_sketch_is_copied_merged_and_restored(client):
    run(client, ["CMS.INITBYDIM k 3000000 1", "CMS.INCRBY k a 3", "COPY k copy", "CMS.MERGE copy 1 k WEIGHTS 2"])
    run(client, [("RESTORE", "restored", 0, client.do("DUMP copy"))])
    assert client.do("CMS.QUERY restored a b") == [6, 0]


def test_a_sparse_array_is_saved_compressed_and_loaded_whatever_the_limit(new_server):
    server = new_server(shards=1)
    run(server.client(), ["CF.RESERVE k 16000000", "CF.ADD k a", "SAVE"])
    assert (server.data_dir / "dump.rdb").stat().st_size < 300_000
    replica = start_replica(new_server, server, None)
    run(replica, ["CONFIG SET probabilistic-max-bytes 1024"])
    run(server.client(), ["CF.RESERVE later 100000", "CF.ADD later a"])
    wait_for_replicas(server.client())
    assert run(replica, ["CF.COUNT k a", "CF.COUNT later a"]) == [1, 1]


def cuckoo_header(tables):
    return struct.pack("<QQQQHHH", 1, 2, 0, tables, 2, 20, 1)


def test_limits_bind_the_restore_of_a_client_but_no_primary_or_file(new_server):
    """RedisBloom 8.8.0 accepts all of these values."""
    server = new_server(shards=2, args={"probabilistic-max-bytes": 20_000_000})
    rows = [("CMS.INITBYDIM {} 1 {}", 1024, "depth"), ("TOPK.RESERVE {} 1 1 {} 0.9", 1024, "depth"), ("TDIGEST.CREATE {} COMPRESSION {}", 100000, "compression"),
            ("CF.LOADCHUNK {} 1 {}", 1024, "cf-max-expansions"), ("CMS.INITBYDIM {} {} 1", 5_000_000, "probabilistic-max-bytes")]
    client = server.client()
    with closing(FakePrimary()) as primary:
        client("REPLICAOF", "127.0.0.1", primary.port)
        primary.accept()
        primary.send_rdb()
        primary.apply(*(line.encode().replace(b"{}", b"%s") % (b"%d:%d" % (i, more), cuckoo_header(most + more) if "CF" in line else b"%d" % (most + more))
                        for i, (line, most, _) in enumerate(rows) for more in (0, 1)))
        run(client, ["REPLICAOF NO ONE", "SAVE"])
    server.kill()
    client = server.start().client()
    for i, (_, _, limit) in enumerate(rows):
        within, beyond = (("RESTORE", "k", 0, client("DUMP", f"{i}:{more}"), "REPLACE") for more in (0, 1))
        assert client.pipeline(within, beyond, "DUMP k") == ["OK", Error(f"ERR the value exceeds a limit: {limit}"), within[3]]
    assert client("CF.LOADCHUNK", "f", 1, cuckoo_header(1025)) == Error("Maximum expansions reached")
    run(client, ["CONFIG SET cf-max-expansions 1025", ("CF.LOADCHUNK", "f", 1, cuckoo_header(1025))])


def test_restore_limits_k_and_the_projection_of_a_vector_set(client):
    """Both values are mostly zeros, which the payloads have in LZF."""
    def zeros(count):
        packed = b"\0\0" * ((count - 1) % 264 + 1) + b"\xe0\xff\0" * ((count - 1) // 264)
        return b"\x05\xc3" + struct.pack(">BIBI", 0x80, len(packed), 0x80, count) + packed

    k, name = 2**20 + 1, b"\x05\x01\0"
    top = payload("TopK-TYPE", k, 1, 1, 0.9, zeros(8), zeros(24 * k), name * k)
    vectors = payload("vectorset", 257, 1, 16 << 8, 1, 65536, zeros(257 * 65536 * 4), name, zeros(257 * 4), 6, 1, 1 << 24, 0, 32, 0, 0)
    for value, limit in (top, "k"), (vectors, "the dimensions of REDUCE"):
        assert client("RESTORE", "k", 0, value) == Error(f"ERR the value exceeds a limit: {limit}")


def test_digests_that_redis_saved_with_one_observation(client):
    """RedisBloom 8.8.0 saves the first after TDIGEST.ADD k 5. Having loaded that, it saves weightless centroids as in the second."""
    def restore(*fields):
        run(client, [("RESTORE", "k", 0, payload("TDIS-TYPE", *fields), "REPLACE")])
        return [float(value) for value in client.do("TDIGEST.BYRANK k 0 1")]

    assert restore(100.0, 5.0, 5.0, 610, 0, 1, 0, 0.0, 1.0) == [5, float("inf")]
    assert restore(100.0, 5.0, 6.0, 610, 3, 0, 1, 3.0, 0.0, 0.0, 5.0, 6.0, 0.0, 1.0, 1.0) == [5, 6]


@pytest.mark.parametrize("peer_module", ["bf"])
def test_an_aof_that_redis_wrote_without_a_preamble(new_server, live_reference, peer_module, tmp_path):
    redis = new_server(program=live_reference.program, args=live_reference.args | {"appendonly": "yes", "aof-use-rdb-preamble": "no"})
    client = redis.client()
    run(client, ["BF.RESERVE b 0.01 5", "CF.RESERVE f 8", "CMS.INITBYDIM c 9 2", "TOPK.RESERVE k 2 9 2 1", "TDIGEST.CREATE t"])
    for first in 0, 10:
        items = range(first, first + 10)
        run(client, [("BF.MADD", "b", *items), ("CF.INSERT", "f", "ITEMS", *items), ("CMS.INCRBY", "c", *items), ("TOPK.ADD", "k", *items),
                     ("TDIGEST.ADD", "t", *items), "BGREWRITEAOF" if first == 0 else "PING"])
        wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
    client.pipeline(*REFUSED_ITEMS)
    reads = ["BF.DEBUG b", "BF.SCANDUMP b 1", "CF.DEBUG f", "CF.SCANDUMP f 1", "CMS.QUERY c 0 2 12", "TOPK.LIST k", "TDIGEST.QUANTILE t 0.3"]
    wanted = run(client, reads)
    assert redis.terminate() == 0
    shutil.copytree(redis.data_dir / "appendonlydir", tmp_path / "data" / "appendonlydir")
    assert run(new_server(data_dir=tmp_path / "data", args={"appendonly": "yes"}).client(), reads) == wanted

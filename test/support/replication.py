"""Stock replicas, a minimal replica that exposes the stream, and a random workload."""

import time

from support.resp import Error, info_dict
from support.sample_data import describe
from support.server import NEWER_PEERS, REDIS
from support.wait import let_time_pass, wait_for_info, wait_until

DEBUG = {"enable-debug-command": "yes"}
PEERS = [REDIS, *NEWER_PEERS]


def info(client, field):
    return info_dict(client("INFO"))[field]


def replicate_from(replica, port):
    """Returns the replica's connection once its link is up."""
    assert replica("REPLICAOF", "127.0.0.1", port) == "OK"
    wait_for_info(replica, "replication", "master_link_status", "up")
    return replica


def start_replica(new_server, primary, program=REDIS, args=None):
    """Returns a connection to a stock server that is starting to replicate `primary`."""
    replica = new_server(program=program, args=DEBUG | (args or {})).client()
    assert replica("REPLICAOF", "127.0.0.1", primary.port) == "OK"
    return replica


def wait_for_replicas(client, count=1):
    assert client("WAIT", count, 25000) == count


def assert_equal_data(client, replica):
    assert info(replica, "unexpected_error_replies") == "0", replica("INFO", "errorstats")
    ours, theirs = (describe(side, without_digest=[b""]) for side in (client, replica))
    for key in ours | theirs:
        assert ours.get(key) == theirs.get(key), f"{key}\nprimary: {ours.get(key)}\nreplica: {theirs.get(key)}"


def increment_until_held(writers, keys, turns=30):
    """Increments each key every 5 ms until its reply stays away or is an error, and returns the last replies."""
    counts, active = [0] * len(keys), set(range(len(keys)))
    for _ in range(turns):
        for i in active:
            writers[i].send("INCR", keys[i])
        let_time_pass(0.005, "the load is paced")
        deadline = time.monotonic() + 0.1
        for i in list(active):
            if writers[i].is_silent(max(0.001, deadline - time.monotonic())) or not isinstance(reply := writers[i].reply(), int):
                active.remove(i)
            else:
                counts[i] = reply
    return counts


class RawReplica:
    """Sends PSYNC and reads up to the start of the stream. It acknowledges only when told to."""

    def __init__(self, server, replid="?", first_byte=-1, options=(), wait=True,
                 announces=("listening-port", 7000, "capa", "psync2")):
        self.client = server.client()
        assert self.client("REPLCONF", *announces, *options) == "OK"
        self.client.send("PSYNC", replid, first_byte)
        self.file = self.client.sock.makefile("rb")
        self.offset = first_byte - 1
        if wait:
            self.read_reply()

    def read_reply(self):
        self.reply = wait_until(lambda: self.file.readline().strip()).decode()
        if self.reply.startswith("+FULLRESYNC"):
            _, self.replid, offset = self.reply.split()
            self.offset = int(offset)
            while (line := self.file.readline()) == b"\n":  # Redis sends one each second while it saves
                pass
            header = line.strip()
            self.is_streamed = header.startswith(b"$EOF:")
            self.rdb = self._read_to_mark(header[5:]) if self.is_streamed else self.file.read(int(header[1:]))

    def _read_to_mark(self, mark):
        """None if the transfer is cut short."""
        data = bytearray()
        while not data.endswith(mark):
            if not (piece := self.file.read1(1 << 20)):
                return None
            data += piece
        return bytes(data[:-len(mark)])

    def _length(self, prefix):
        line = self.file.readline()
        assert line[:1] == prefix, line
        self.offset += len(line)
        return int(line[1:])

    def command(self):
        """The next command, with spaces between its arguments."""
        args = [self.file.read(self._length(b"$") + 2) for _ in range(self._length(b"*"))]
        self.offset += sum(map(len, args))
        return " ".join(arg[:-2].decode("latin-1") for arg in args)

    def until(self, last):
        """The commands before `last`, without pings."""
        return [command for command in iter(self.command, last) if command != "ping"]

    def writes(self, client):
        """Everything that the primary has propagated so far."""
        client("PUBLISH", "end", "marker")
        return self.until("PUBLISH end marker")

    def ack(self, *more):
        self.client.send("REPLCONF", "ACK", self.offset, *more)

    def close(self):
        self.file.close()
        self.client.close()


# Each placeholder is drawn separately: a key of one type, `any` key, a number `n` or a member `m`.
WRITES = """
SET {str} {n}; SET {str} {n} EX 5000; SET {str} {n} NX GET; SET {str} {n} IFNE 3; APPEND {str} {n}; SETRANGE {str} {n} x; INCR {str}
INCRBYFLOAT {str} 0.5; INCREX {str} EX 5000; GETDEL {str}; GETEX {str} PERSIST; DELEX {str} IFNE 1; MSET {str} {n} {str} {n} {str} 1
MSETNX {str} 1 {str} 2; MSETEX 2 {str} 1 {str} 2 EX 5000; SETBIT {str} {n} 1; BITFIELD {str} INCRBY u5 {n} 3; BITOP XOR {str} {str} {str}
BITOP DIFF {str} {str} {str}; PFADD {hll} {m}; PFMERGE {hll} {hll}; PFCOUNT {hll}; MGET {str} {str} {str}; EXISTS {any} {any}
RPUSH {list} {n} {n} {n}; LPUSH {list} {n}; LPOP {list} 2; LSET {list} 0 {n}; LREM {list} 1 {n}; LTRIM {list} 0 20; LINSERT {list} AFTER {n} 1
LMOVE {list} {list} LEFT RIGHT; LMPOP 2 {list} {list} RIGHT; BLPOP {list} {list} 0.002; BLMOVE {list} {list} RIGHT LEFT 0.002
LMOVEM {list} {list} LEFT RIGHT COUNT 2 BULK; SORT {list} STORE {list}; SORT {list} BY str* ALPHA STORE {list}; SORT {set} ALPHA STORE {list}
SADD {set} {m} {m} {n}; SREM {set} {m}; SPOP {set}; SPOP {set} 2; SMOVE {set} {set} {m}; SUNIONSTORE {set} {set} {set}; SINTER {set} {set}
HSET {hash} {m} {n} {m} {n}; HDEL {hash} {m}; HINCRBY {hash} {m} 2; HINCRBYFLOAT {hash} {m} 0.25; HSETNX {hash} {m} 1
HGETDEL {hash} FIELDS 1 {m}; HSETEX {hash} KEEPTTL FIELDS 1 {m} {n}
ZADD {zset} {n} {m} {n} {m}; ZADD {zset} GT INCR 2 {m}; ZINCRBY {zset} 0.1 {m}; ZREM {zset} {m}; ZPOPMIN {zset}; BZPOPMAX {zset} {zset} 0.002
ZUNIONSTORE {zset} 2 {zset} {set}; ZUNIONSTORE {zset} 2 {zset} {zset} AGGREGATE COUNT; ZRANGESTORE {zset} {zset} 0 5; ZREMRANGEBYRANK {zset} 0 0
ZMOVE {zset} {zset} BYSCORE 1 {n}; BZMOVE {zset} {zset} MAX 0.002 COUNT 2; ZMOVEMEMBER {zset} {zset} NX MEMBERS 2 {m} {m}
GEOADD {geo} {n} {n} {m}; GEOSEARCHSTORE {zset} {geo} FROMLONLAT 1 1 BYRADIUS 900 km STOREDIST
XADD {stream} * f {n}; XADD {stream} {n}-* f v; XADD {stream} MAXLEN ~ 5 * f v; XTRIM {stream} MAXLEN 8; XGROUP CREATE {stream} g 0 MKSTREAM
XREADGROUP GROUP g {m} COUNT 2 STREAMS {stream} >; XREADGROUP GROUP g {m} STREAMS {stream} 0; XAUTOCLAIM {stream} g {m} 0 0 COUNT 1
XACK {stream} g {n}; XDELEX {stream} IDS 1 {n}; XACKDEL {stream} g IDS 1 {n}; XGROUP DELCONSUMER {stream} g {m}
DEL {any} {any}; UNLINK {any}; EXPIRE {any} 5000; PEXPIRE {any} {n}; PERSIST {any}; RENAME {set} {set}; RENAME {stream} {stream}
RENAMENX {hash} {hash}; COPY {hash} {hash} REPLACE; COPY {zset} {zset} DB 1 REPLACE; MOVE {any} 1; SELECT 0; SELECT 1; PUBLISH channel {m}
EVAL "redis.call('append', KEYS[1], 1) redis.call('rpush', KEYS[2], 2)" 2 {str} {list}
EVAL "redis.call('append', KEYS[1], {n}) redis.call('append', ARGV[1], {n})" 1 {str} {str}
""".strip().replace("\n", "; ").split("; ")
RARE_WRITES = ["SWAPDB 0 1", "SWAPDB 0 2", "FLUSHDB"]
FIELD_TTL_WRITES = ["HEXPIRE {hash} 5000 FIELDS 2 {m} {m}", "HPERSIST {hash} FIELDS 1 {m}", "HSETEX {hash} EX 5000 FIELDS 1 {m} 1"]


class Workload:
    def __init__(self, rng, writes):
        self.rng, self.writes = rng, writes

    def __getitem__(self, name):
        if name == "any":
            name = self.rng.choice(["str", "list", "set", "hash", "zset", "stream"])
        return ("" if name == "n" else name) + str(self.rng.randrange(1, 9))

    def _line(self):
        return self.rng.choice(RARE_WRITES if self.rng.random() < 0.002 else self.writes).format_map(self)

    def run_pipeline(self, client):
        lines = []
        for _ in range(20):
            lines += ["MULTI", self._line(), self._line(), self._line(), "EXEC"] if self.rng.random() < 0.15 else [self._line()]
        for line, reply in zip(lines, client.pipeline(*lines)):
            assert not (isinstance(reply, Error) and any(word in reply for word in ("syntax", "unknown", "wrong number"))), line

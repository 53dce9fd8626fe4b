"""Holds many requests of one command in transit on a nearly full server, and checks that another client may still write.

It stalls one shard, and lets many clients send an accepted form of the command. CI checks a sample, and a run
without --matrix all commands."""

import fnmatch

from generators.session import SEPARATOR_REQUEST, plain
from support import stall
from support.placement import owner, shard_of
from support.resp import info_dict

SHARDS = 64
CLIENTS = 64
PIPELINE = 4  # for commands with keys; the others run one at a time on each connection
ROOM_BYTES = 32 << 10
SETTINGS = stall.ARGS | {"maxmemory-policy": "noeviction", "latency-tracking": "no", "slowlog-log-slower-than": -1, "hz": 1}
# The commands that are not checked in a generated form, besides those that are never generated, and why.
LEFT_OUT = {
    "quit reset monitor multi *subscribe client|reply client|tracking script|debug select replconf": "change the state of the connection",
    "client|kill client|pause acl|set* acl|del* config|set debug": "could lock the check out; see MORE_CASES",
    "wait waitaof": "block, and a blocked client counts, as in Redis",
    "ts.createrule": "holds the commands of all other clients while it waits",
    "save bgsave bgrewriteaof hotkeys|start": "start one job for the whole server",
}
# For CI: one command for each way of reaching other shards.
SAMPLE = "get keys client|list latency|histogram ft.search ts.mrange".split()
KEYS = [f"key{i}" for i in range(20)]
MORE_CASES = [[step] for step in (
    plain("MGET", *KEYS), plain("SUNIONSTORE", *KEYS), plain("DEL", *KEYS)._replace(via="multi"), plain("DBSIZE")._replace(via="multi"),
    plain("EVAL", "return redis.call('EXISTS', unpack(KEYS))", len(KEYS), *KEYS), plain("CLIENT", "KILL", "ID", 1 << 40),
    plain("CONFIG", "SET", "slowlog-max-len", "<nr>"), plain("ACL", "SETUSER", "user", "reset", "~<nr>"))]


def is_left_out(name):
    return any(fnmatch.fnmatchcase(name, pattern) for patterns in LEFT_OUT for pattern in patterns.split())


class Transit:
    def __init__(self, lab):
        self.server = lab.start(SHARDS, SETTINGS)
        self.server.do("DEBUG PAUSE-CRON 1")  # or the clients' idle buffers would be counted at arbitrary times
        self.sessions = [lab.session(self.server) for _ in range(CLIENTS)]
        self.writers = {}
        while len(self.writers) < 2:
            writer = self.server.client()
            self.writers[shard_of(writer)] = writer

    def is_counted(self, steps):
        """Judges the last step. The first round may pay for what each shard allocates once, such as a Lua interpreter."""
        self.server.do("FLUSHALL SYNC", "FUNCTION FLUSH")
        self.sessions[0].run(steps[:-1])
        return self.refuses_write(steps[-1]) and self.refuses_write(steps[-1])

    def refuses_write(self, step):
        """Stalls the owner of the first key. The write is only queued: that checks the memory, and needs no key lock."""
        key = step.keys[0].decode(errors="replace") if step.keys else KEYS[0]
        slow_shard = owner(key.partition("{")[2].partition("}")[0] or key, SHARDS)
        writer = next(writer for shard, writer in self.writers.items() if shard != slow_shard)
        used_bytes = int(info_dict(self.server.admin("INFO", "memory"))["used_memory"])
        self.server.do(f"CONFIG SET maxmemory {used_bytes + ROOM_BYTES}")
        with stall.stalled(self.server, slow_shard):
            for number, session in enumerate(self.sessions, 1000):
                request = step.encode().replace(b"<nr>", b"%d" % number)
                session.sock.sendall(request * (PIPELINE if step.keys else 1) + SEPARATOR_REQUEST)
            stall.wait_until_idle(self.server)
            reply = writer.pipeline("MULTI", "SET written 1", "DISCARD")[1]
        for session in self.sessions:
            session.exchange(session.sock, b"", 1)
        self.server.do("CONFIG SET maxmemory 0")
        return reply != "QUEUED"

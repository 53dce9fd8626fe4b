"""Runs one shape on a server with a flash tier or compression, beside an oracle that has everything in RAM.

Always, each reply must come in time, memory must stay within its bounds, no shard may wait for the device unexpectedly,
and deleting all keys must free the whole file. Whether the server *has room* is calculated from the shape. With room,
each reply is the oracle's, and nothing is evicted or gets OOM. Without, a reply may be a miss if the policy may evict
the key, and only requests that add data get OOM, never half-way. A seed repeats the commands, but not the server's
timing or sampling.

The oracle has as much RAM as the server has RAM and flash, or no limit if the data exceeds that. After a round has
overfilled the file, the remaining keys must amount to FULL_FILE_SHARE_MIN of it. Findings are not shrunk."""

import collections
import concurrent.futures
import contextlib
import itertools
import random
import shutil
import traceback

from generators.shape_requests import Command, Request, create, delete, grow, read_part, read_ttl, read_whole, rename_and_return, send, shrink
from generators.shapes import KIB, MIB
from support import flash
from support.resp import Closed, Error, info_dict
from support.server import Server
from support.wait import let_time_pass, wait_until

PIPELINE_BYTES, PIPELINE_REQUESTS = MIB, 500
READER_KEYS_MAX = 4000  # their requests fit into a socket's buffer
SLOW_BYTES_PER_SECOND = 60 * MIB
FULL_FILE_SHARE_MIN = 0.4
ACTIVE_EXTRA_MB = 30  # for shifting sizes; see docs/guides/CACHE.md
PEAKS = {"cold keys": "flash_keys", "compressed values": "compression_values", "dictionaries": "compression_dictionaries"}
REPORTED_FIELDS = ("used_memory", "used_memory_rss", "mem_clients_normal", "evicted_keys", "evicted_clients", "health_status",
                   "flash_status", "flash_keys", "flash_live_bytes", "flash_capacity_bytes", "flash_movable_bytes",
                   "compression_enabled", "compression_values", "compression_stored_bytes", "compression_candidate_bytes", "compression_dictionaries")


class Finding(AssertionError):
    def __init__(self, kind, details):
        super().__init__(f"{kind}: {details}")
        self.kind, self.details = kind, details


def is_oom(reply):
    return isinstance(reply, Error) and "OOM " in reply


def chunks(items, size_of, bytes_max, count_max):
    """Yields lists within both limits. An item above the limit is alone in its list."""
    chunk, size = [], 0
    for item in items:
        if chunk and (size + size_of(item) > bytes_max or len(chunk) == count_max):
            yield chunk
            chunk, size = [], 0
        chunk.append(item)
        size += size_of(item)
    if chunk:
        yield chunk


def first_keys(keys, bytes_max, count_max):
    return next(chunks(keys, lambda key: key.size, bytes_max, count_max))


class Node(Server):
    """A server with a connection for INFO, and others for requests."""

    def __init__(self, role, shards, args):
        super().__init__(shards=shards, args=args, tier={})
        self.role = role

    def start(self, wait=True, **changes):
        super().start(wait, **changes)
        self.admin, self.connections = self.client(), collections.defaultdict(self.client)
        return self

    def info(self, *sections):
        return info_dict(self.admin("INFO", *sections))

    def state(self):
        with contextlib.suppress(OSError, Closed):
            fields = info_dict(self.client(timeout=2)("INFO"))
            return " ".join(f"{name}={fields[name]}" for name in REPORTED_FIELDS if name in fields)
        return f"does not answer\n{self.log(30)}"


class Round(contextlib.ExitStack):
    """With `is_control`, the servers have more RAM in place of their tier and compression."""

    def __init__(self, shape, is_control=False):
        super().__init__()
        self.shape, self.is_control, self.keys = shape, is_control, shape.keys
        self.ram = (shape.ram_mb + is_control * shape.spare_mb) * MIB
        self.is_compressing = bool(shape.compression) and not shape.compression.starts_late and not is_control
        self.has_room = True
        self.request_bytes = PIPELINE_BYTES  # the most that requests have needed at once
        self.added_bytes = PIPELINE_BYTES  # the most that requests which add data have needed at once
        self.counts = collections.Counter()
        self.nodes = []  # the primary, and then its replica
        self.rng = self.oracle = None

    def run(self):
        """Returns counts of what has happened, or raises a Finding."""
        shape, step = self.shape, "start"
        with self:
            try:
                limit = f"{shape.ram_mb + shape.spare_mb}mb" if shape.overfills == "nothing" else 0
                self.oracle = self.enter_context(Node("oracle", 1, {"maxmemory": limit}))
                has_aof = shape.restart == "aof" and "restart" in shape.steps
                self.add_node("primary", shape.shards, shape.flash_mb, {"appendonly": "yes" if has_aof else "no"})
                for at, step in enumerate(shape.steps):
                    self.rng = random.Random(f"{shape.seed} {step} {shape.steps[:at].count(step)}")
                    getattr(self, step)()
                    self.check_nodes()
                for node in self.nodes:
                    node.check()
            except (AssertionError, OSError, Closed) as error:
                raise self.explain(error, step) from error
        return self.counts

    def explain(self, error, step):
        if not isinstance(error, Finding):
            kind = "no progress" if isinstance(error, TimeoutError) else "disconnected" if isinstance(error, (Closed, ConnectionError)) else "failure"
            calls = [frame.name for frame in traceback.extract_tb(error.__traceback__) if frame.filename == __file__]
            error = Finding(kind, f"{' > '.join(calls)}: {'closed' if isinstance(error, Closed) else error}")
        states = "".join(f"\n    {node.role}: {node.state()}" for node in self.nodes)
        return Finding(f"{error.kind} in {step}", f"{error.details}\n{self.shape}{states}")

    def add_node(self, role, shards, flash_mb, args):
        args = {"maxmemory": self.ram, "maxmemory-policy": self.shape.policy} | self.shape.directives | args
        if self.shape.compression:
            args |= {"compression-enabled": "yes" if self.is_compressing else "no", "compression-min-idle-seconds": self.shape.compression.idle_seconds}
        if flash_mb and not self.is_control:
            args |= {"flash-dir": flash.new_directory(), "flash-size": f"{flash_mb}mb"}
            self.callback(shutil.rmtree, args["flash-dir"])
        node = Node(role, shards, args)
        self.callback(node.stop)
        self.nodes.append(node.start())

    def set_compression(self, is_on):
        self.is_compressing = is_on and not self.is_control
        for node in self.nodes:
            node.args["compression-enabled"] = "yes" if self.is_compressing else "no"
            assert node.admin("CONFIG", "SET", "compression-enabled", node.args["compression-enabled"]) == "OK"

    # ---- checks ----

    def check_nodes(self):
        for node in self.nodes:
            fields = node.info("memory", "stats", "flash", "compression")
            for name, field in PEAKS.items():
                if field in fields:
                    self.counts[name] = max(self.counts[name], int(fields[field]))
            if self.has_room and fields["evicted_keys"] != "0":
                raise Finding("eviction with room", f"the {node.role} has evicted {fields['evicted_keys']} keys")
            if fields.get("flash_unexpected_reads", "0") != "0":
                raise Finding("blocking read", f"the {node.role} has waited {fields['flash_unexpected_reads']} times for the device while it served clients")
            used = int(fields["used_memory"]) - int(fields["mem_not_counted_for_evict"])
            used_max = 1.25 * self.ram + 2 * self.added_bytes
            active_max = 1.3 * self.ram + 4 * self.request_bytes + (ACTIVE_EXTRA_MB + node.shards) * MIB
            for name, size, size_max in ("used memory", used, used_max), ("active pages", int(fields["allocator_active"]), active_max):
                if size > size_max:
                    raise Finding(name, f"the {node.role} has {size / MIB:.1f} MiB, and may have {size_max / MIB:.1f}")

    def may_evict(self, key):
        policy = self.shape.policy
        return not self.has_room and (policy.startswith("allkeys") or (policy.startswith("volatile") and key.has_ttl))

    def accepted_part(self, request, replies):
        """Returns the request and its replies without the commands that a full server has rightly refused; None if that is all."""
        refused = [command for command, reply in zip(request.commands, replies) if is_oom(reply)]
        if not refused:
            return request, replies
        details = f"{request.form} {refused[0].words[:2]}, {len(refused)} of {len(replies)} commands: {next(filter(is_oom, replies))}"
        if self.has_room:
            raise Finding("OOM with room", details)
        if not (all if request.form == "plain" else any)(command.adds for command in refused):
            raise Finding("OOM for a read or deletion", details)
        if request.form != "plain" and len(refused) < len(replies):
            raise Finding("OOM half-way", details)
        self.counts["refusals"] += len(refused)
        kept = [pair for pair in zip(request.commands, replies) if not is_oom(pair[1])]
        return (Request([command for command, _ in kept]), [reply for _, reply in kept]) if kept else None

    def compare(self, request, replies, expected):
        self.counts["commands"] += len(replies)
        for command, reply, right in zip(request.commands, replies, expected):
            if reply == right:
                continue
            if not self.may_evict(command.key) or reply != command.miss:
                self.check_nodes()  # an eviction is the better explanation
                raise Finding("wrong reply", f"{request.form} {command.words[:2]} in database {request.database}: "
                                             f"{reply!r:.150} instead of {right!r:.150}")
            self.counts["misses"] += 1

    def exchange(self, requests, connections=1, node=None):
        """Runs requests on a node, and those that it accepts on the oracle. With several connections, their keys must differ."""
        node = node or self.nodes[0]
        for chunk in chunks(requests, lambda request: request.value_bytes, PIPELINE_BYTES, PIPELINE_REQUESTS):
            self.request_bytes = max(self.request_bytes, chunk[0].value_bytes)
            if any(command.adds for command in chunk[0].commands):
                self.added_bytes = max(self.added_bytes, chunk[0].value_bytes)
            parts = [chunk[number::connections] for number in range(connections)]
            pending = [zip(part, send(node.connections[number], part)) for number, part in enumerate(parts)]
            accepted = [part for pair in itertools.chain(*pending) if (part := self.accepted_part(*pair))]
            for (request, replies), expected in zip(accepted, send(self.oracle.admin, [request for request, _ in accepted])):
                self.compare(request, replies, expected)
            self.wait_for_replica()  # what it has yet to receive is outside maxmemory
            self.check_nodes()

    def wait_for_replica(self):
        for replica in self.nodes[1:]:
            offset = int(self.nodes[0].info("replication")["master_repl_offset"])
            wait_until(lambda: (fields := replica.info("replication"))["master_link_status"] == "up" and int(fields["slave_repl_offset"]) >= offset)

    # ---- steps ----

    def shuffled_keys(self):
        return self.rng.sample(self.keys, len(self.keys))

    def write(self, keys):
        self.exchange((Request(create(key, self.rng)) for key in keys), self.shape.writers)

    def existing(self, node, keys):
        for chunk in chunks(keys, lambda _: 0, 0, PIPELINE_REQUESTS):
            replies = list(send(node.admin, [Request([Command(key, ("EXISTS", key.name))]) for key in chunk]))
            yield from (key for key, reply in zip(chunk, replies) if reply == [1])

    def fill(self):
        """Writes each key. A round that overfills is held to the rules of a server with room for as long as it has room."""
        shape = self.shape
        fitting, early = shape.count_fitting(self.keys), 0
        if shape.compression and shape.compression.starts_late:
            early = sum(total <= shape.ram_mb * MIB / 4 for total in itertools.accumulate(key.total_bytes for key in self.keys[:fitting]))
            self.write(self.keys[:early])
            self.set_compression(True)
        self.write(self.keys[early:fitting])
        self.has_room = fitting == len(self.keys)
        self.write(self.keys[fitting:])
        if shape.overfills == "file":
            kept = sum(key.total_bytes for key in self.existing(self.nodes[0], self.keys))
            if kept < FULL_FILE_SHARE_MIN * shape.flash_mb * MIB:
                raise Finding("too little kept", f"the full server has {kept / MIB:.1f} MiB of data")

    def toggle_compression(self):
        """Without a tier, plain values would not fit. So compression is then off only for reads, which must lose no key.
        Their replies are short and get some more memory, because any full server evicts keys for the buffers of clients."""
        if self.shape.flash_mb:
            self.set_compression(not self.is_compressing)
            self.traffic()
            return
        assert self.nodes[0].admin("CONFIG", "SET", "maxmemory", self.ram + MIB) == "OK"
        self.set_compression(False)
        self.exchange(Request([read_part(key, self.rng)]) for key in self.shuffled_keys())
        self.set_compression(True)
        assert self.nodes[0].admin("CONFIG", "SET", "maxmemory", self.ram) == "OK"

    def overwrite(self):
        """Two passes over most keys, which leave garbage all over the file."""
        for _ in range(2):
            self.write(self.shuffled_keys()[:len(self.keys) * 2 // 3])

    def request_of(self, keys, form, actions):
        commands = []
        for key in keys:
            action = self.rng.choice(actions)
            if action is grow and self.may_evict(key):  # after an eviction, it would create a value that the oracle does not have
                action = read_part
            commands += create(key, self.rng) if action is create else [action(key, self.rng)]
        return Request(commands, form, has_shebang=not self.has_room and any(command.adds for command in commands))

    def random_requests(self):
        rng, keys, by_database = self.rng, self.shuffled_keys(), collections.defaultdict(list)
        for key in keys:
            by_database[key.database].append(key)
        skew = rng.choice([1, 3, 10])
        actions = [read_whole, read_whole, read_part, read_ttl, *rng.choice([[], [grow] * 4, *[[create, create, grow, shrink, delete]] * 2])]
        while True:
            pool, form = by_database[rng.choice(keys).database], rng.choice(["plain", "plain", "mget", "multi", "script", "undeclared"])
            chosen = first_keys((pool[int(len(pool) * rng.random() ** skew)] for _ in range(rng.choice([1, 3, 20]))), PIPELINE_BYTES, 20)
            if self.has_room and rng.random() < 0.05:
                yield Request(rename_and_return(chosen[0]))
            elif form != "mget":
                yield self.request_of(dict.fromkeys(chosen), form, actions)
            elif strings := [key for key in chosen if key.group.type == "string"]:
                yield self.request_of(strings, form, [read_whole])

    def traffic(self):
        """Reads and writes in every form, with uniform or skewed keys."""
        self.exchange(next(chunks(self.random_requests(), lambda request: request.value_bytes, 4 * self.shape.ram_mb * MIB, 1000)))

    def wide_request(self):
        """One transaction or script with short commands and replies, whose values take up to all of the RAM."""
        rng, keys = self.rng, self.shuffled_keys()
        keys = first_keys((key for key in keys if key.database == keys[0].database), rng.uniform(0.3, 1) * self.shape.ram_mb * MIB, 3000)
        actions = rng.choice([[read_part], [read_part, shrink], *[[read_part, grow]] * self.has_room])
        self.exchange([self.request_of(keys, rng.choice(["multi", "script", "undeclared"]), actions)])

    def expire(self):
        """Lets some keys expire, except on a full server, which may refuse a TTL."""
        keys = self.shuffled_keys()[:min(len(self.keys) // 4, 2000)] if self.has_room else []
        self.exchange(Request([Command(key, ("PEXPIRE", key.name, self.rng.randint(1, 50)))]) for key in keys)
        wait_until(lambda: not any(any(self.existing(node, keys)) for node in (self.oracle, self.nodes[0])))

    def read_beside_writes(self, pipelines, bytes_per_second):
        """Each reader sends its whole pipeline, and then reads at its pace. Meanwhile another client writes a key of its own."""
        def read(requests, replies, expected):
            unpaced_bytes = 0
            for request, reply, right in zip(requests, replies, expected):
                if reply != right:
                    differences.append((request, reply, right))
                if (unpaced_bytes := unpaced_bytes + request.value_bytes) >= 256 * KIB:
                    let_time_pass(min(unpaced_bytes / bytes_per_second, 0.2), "the reader's pace")
                    unpaced_bytes = 0

        differences, key = [], self.keys[0]._replace(name="beside", size=10)
        expected = [[next(send(self.oracle.admin, [request])) for request in requests] for requests in pipelines]
        with concurrent.futures.ThreadPoolExecutor(len(pipelines)) as pool:
            clients = [self.nodes[0].client() for _ in pipelines]
            readers = [pool.submit(read, *reader) for reader in zip(pipelines, list(map(send, clients, pipelines)), expected)]
            while concurrent.futures.wait(readers, 0.02).not_done:
                self.exchange([Request([*create(key, random.Random(0)), delete(key, random.Random(0))])])
        for reader, client in zip(readers, clients):
            reader.result()
            client.close()
        for request, replies, right in differences:
            self.compare(*self.accepted_part(request, replies), right)

    def reader_keys(self):
        """Prefers large values, so that the replies exceed the RAM."""
        return sorted(self.keys, key=lambda key: self.rng.expovariate(key.size))[:READER_KEYS_MAX]

    def slow_reader(self):
        self.read_beside_writes([[Request([read_whole(key)]) for key in self.reader_keys()]], SLOW_BYTES_PER_SECOND)

    def many_readers(self):
        keys, count, pipelines = self.reader_keys(), self.rng.choice([10, 50, 200]), []
        for number in range(min(count, len(keys))):
            parts = collections.defaultdict(list)
            for key in keys[number::count]:
                parts[key.database, "mget" if key.group.type == "string" else "plain"].append(read_whole(key))
            pipelines.append([Request(commands, form) for (_, form), part in parts.items()
                              for commands in chunks(part, lambda command: command.key.size, PIPELINE_BYTES, 100)])
        self.read_beside_writes(pipelines, 4 * SLOW_BYTES_PER_SECOND / count)

    def attach_replica(self):
        """A replica does not evict, so that of a full primary gets a larger file."""
        shape = self.shape
        load = self.rng.choice(["disabled", "flush-before-load"])
        self.add_node("replica", shape.other_shards, shape.flash_mb * (3 if shape.overfills == "file" else 1), {"repl-diskless-load": load})
        self.connect_replica()

    def connect_replica(self):
        for replica in self.nodes[1:]:
            assert replica.admin("REPLICAOF", "127.0.0.1", self.nodes[0].port) == "OK"
        self.wait_for_replica()

    def restart(self):
        """A full server keeps its shard count, on which the capacity of the file depends."""
        primary, kind = self.nodes[0], self.shape.restart
        if kind == "aof":
            for client in primary.connections.values():
                assert client("WAITAOF", 1, 0, 0)[0] == 1
        elif kind == "rdb" or self.is_control:
            assert primary.admin("SAVE") == "OK", "SAVE has failed"
        self.check_nodes()
        if kind == "warm":
            assert primary.terminate() == 0, "the shutdown has failed"
        else:
            primary.kill()
        primary.start(shards=self.shape.other_shards if self.has_room else primary.shards)
        self.connect_replica()

    def compare_all(self):
        """Reads every key on each node. A replica is then promoted, which must not make it evict."""
        self.wait_for_replica()
        for node in self.nodes:
            self.exchange((Request([read_whole(key), *[read_ttl(key)] * key.has_ttl]) for key in self.keys), node=node)
        if len(self.nodes) > 1:
            assert self.nodes[1].admin("REPLICAOF", "NO", "ONE") == "OK"
            self.nodes[0].check()
            self.nodes.pop(0).stop()

    def drain(self):
        """Shrinks values and deletes all keys, on a full server also far above its limit. All space must then be free again."""
        node = self.nodes[0]
        if not self.has_room and self.rng.random() < 0.5:
            assert node.admin("CONFIG", "SET", "maxmemory", self.ram - self.shape.ram_mb * MIB // 2) == "OK"
        self.exchange(Request([shrink(key, self.rng)]) for key in first_keys(self.shuffled_keys(), self.shape.ram_mb * MIB, 1000))
        self.exchange((Request([delete(key, self.rng)]) for key in self.keys), self.shape.writers)
        assert not node.info("keyspace"), "keys are left that nobody has written"
        assert node.admin("CONFIG", "SET", "maxmemory", self.ram) == "OK"
        wait_until(lambda: int((fields := node.info("memory", "flash", "compression"))["used_memory"]) < self.ram
                   and fields.get("flash_live_bytes", "0") == fields.get("compression_stored_bytes", "0") == "0")
        assert node.admin("CONFIG", "RESETSTAT") == "OK"
        self.has_room = True
        shrinking = (key for key in self.keys if (key.pinned_bytes if self.shape.flash_mb else key.compressed_bytes) < key.size)
        keys = first_keys(shrinking, self.shape.ram_mb * MIB, 1000)
        self.write(keys if self.shape.flash_mb else keys[:self.shape.count_fitting(keys)])

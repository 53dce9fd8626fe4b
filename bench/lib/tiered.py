"""Servers that keep values in a file, Basalt and memcached with extstore, behind one interface. Keys are numbered from 0."""

import os
import pathlib
import re
import socket
import tempfile
import threading
import time
from typing import NamedTuple

from lib import host, launch, memtier_benchmark
from lib.client import Client

MIB = 1 << 20
KEY_BYTES, VALUE_BYTES = 16, 1024
KEY_BASE = 10**11  # memtier_benchmark does not pad numbers
BATCH = 1000
VALUES = [os.urandom(VALUE_BYTES) for _ in range(1009)]
*SERVER_CPUS, CLIENT_CPU = sorted(os.sched_getaffinity(0))


def keys_in(megabytes):
    return int(megabytes * MIB) // (KEY_BYTES + VALUE_BYTES)


def drop_from_page_cache(path):
    with open(path, "rb") as file:
        os.fdatasync(file)
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def value_of(key):
    return VALUES[key % len(VALUES)]


def batches(keys, size):
    return (keys[first : first + size] for first in range(0, len(keys), size))


class Counters(NamedTuple):
    cpu_seconds: float
    device_read_bytes: int  # these two are the kernel's, the rest are the server's
    device_written_bytes: int
    hits: int
    flash_hits: int
    spilled_bytes: int
    written_bytes: int

    def __sub__(self, earlier):
        return Counters(*(now - then for now, then in zip(self, earlier)))


class Tiered(launch.Server):
    """What both servers have in common. The server is ready when its `with` block begins."""

    def __init__(self, name, program, shards, directory, options):
        cpus = SERVER_CPUS[:shards] or [CLIENT_CPU]
        super().__init__(name, program, cpus=cpus, shards=shards, directory=directory, options=options)

    def __enter__(self):
        try:
            self.startup_seconds = self.wait_ready(600)
        except BaseException:
            self.stop()
            raise
        return self

    def stop(self):
        if self.process:
            self.kill()  # a clean stop would save the keys
        super().stop()

    def proc_field(self, file, name):
        return int(re.search(rf"^{name}:\s*(\d+)", host.read(f"/proc/{self.pid}/{file}"), re.MULTILINE)[1])

    def peak_rss_bytes(self):
        return self.proc_field("status", "VmHWM") * 1024

    def counters(self):
        return Counters(self.cpu_seconds(), self.proc_field("io", "read_bytes"), self.proc_field("io", "write_bytes"), *self.traffic())

    def connect(self):
        return Client(self.port, 120)

    def memtier(self, keys, args):
        """Runs memtier_benchmark on a range of keys."""
        common = ("-t 1 --hide-histogram --randomize --distinct-client-seed "
                  f"--key-prefix key: --key-minimum {KEY_BASE + keys[0]} --key-maximum {KEY_BASE + keys[-1]}")  # fmt: skip
        return memtier_benchmark.run(self, f"{common} {args}".split())

    def write(self, keys, is_paced=True):
        """Sets the keys, with two batches in flight. If paced, no faster than the server can take them without loss.
        Otherwise a refused SET is no error: it shows as a lost key."""
        with self.connect() as client:
            unanswered = []
            for batch in *batches(keys, BATCH), []:
                client.sock.sendall(b"".join([self.SET % (KEY_BASE + key, VALUE_BYTES, value_of(key)) for key in batch]))
                refusals = {client.file.readline() for _ in unanswered} - {self.STORED}
                unanswered = batch
                if is_paced:
                    if refusals:
                        raise SystemExit(f"{self.name} refused a SET: {refusals}\n{self.log()}")
                    self.wait_for_disk()

    def check_value(self, client, key):
        if client.file.read(VALUE_BYTES + 2)[:-2] != value_of(key):
            raise SystemExit(f"{self.name} has a wrong value for key:{KEY_BASE + key}")

    def count_lost(self, keys):
        """Reads each key once, and checks its value. extstore's own statistics count a key whose page was dropped as a hit."""
        with self.connect() as client:
            hits, unanswered = 0, []
            for batch in batches(keys, 200):
                client.sock.sendall(self.get_request(batch))
                hits += self.read_hits(client, unanswered) if unanswered else 0
                unanswered = batch
            return len(keys) - hits - self.read_hits(client, unanswered)

    def wait_for_disk(self):
        """Needed only by a server that does not make its writers wait."""

    def keep_new_values_in_ram(self):
        """Needed only by a server that moves values to flash while RAM has room."""


class Basalt(Tiered):
    """Sizes are in MiB. With flash=0 the tier is off, and with ram=0 there is no limit."""

    SET, STORED = b"*3\r\n$3\r\nSET\r\n$16\r\nkey:%d\r\n$%d\r\n%s\r\n", b"+OK\r\n"

    def __init__(self, program, *, ram, flash, shards, policy, directory=None):
        path = directory or tempfile.mkdtemp(prefix="bench-")
        options = ["--maxmemory", f"{ram}mb", "--maxmemory-policy", policy] if ram else []
        options += ["--flash-dir", path, "--flash-size", str(flash * MIB)] if flash else []
        super().__init__("Basalt", program, shards, path, options)
        self.owns_data_dir = not directory

    def stats(self, *names):
        fields = self.info("flash")
        return [int(fields[f"flash_{name}"]) for name in names]

    def traffic(self):
        return int(self.info("stats")["keyspace_hits"]), *self.stats("hits", "spilled_bytes", "written_bytes")

    def get_request(self, keys):
        return b"".join([b"*2\r\n$3\r\nGET\r\n$16\r\nkey:%d\r\n" % (KEY_BASE + key) for key in keys])

    def read_hits(self, client, keys):
        hits = 0
        for key in keys:
            if (line := client.file.readline()) == b"$%d\r\n" % VALUE_BYTES:
                self.check_value(client, key)
                hits += 1
            elif line != b"$-1\r\n":
                raise SystemExit(f"{self.name} answered a GET with {line}\n{self.log()}")
        return hits

    def cold_keys(self):
        return self.stats("keys")[0]

    def fullness(self):
        live, size = self.stats("live_bytes", "size_bytes")
        return live / size

    def allocated_bytes(self):
        return int(self.info("memory")["used_memory"])


class Extstore(Tiered):
    """Sizes are in MiB. extstore has no direct I/O, so a thread drops its file from the page cache ten times a second.

    With its default settings it loses many more items. Here it writes values at once, its background threads sleep
    only briefly, and it compacts when 10 of about 128 pages are free."""

    SET, STORED = b"set key:%d 0 0 %d\r\n%s\r\n", b"STORED\r\n"

    def __init__(self, program, *, ram, flash, shards):
        path = tempfile.mkdtemp(prefix="bench-")
        self.file = pathlib.Path(path, "extstore")
        self.file.touch()
        page = 1 << max(1, (flash // 128).bit_length() - 1)
        settings = (f"ext_page_size={page},ext_wbuf_size={min(4, page)},ext_path={self.file}:{flash}M,ext_threads=8,"
                    "ext_item_age=0,ext_max_sleep=10000,ext_compact_under=10")  # fmt: skip
        super().__init__("extstore", program, shards, path, ["-m", str(ram), "-t", str(shards), "-I", "1m", "-o", settings])
        self.owns_data_dir = True
        self.backlog_keys = keys_in(ram / 8)
        self.stopping = threading.Event()
        self.dropper = threading.Thread(target=self.drop_pages, daemon=True)
        self.dropper.start()

    def drop_pages(self):
        while not self.stopping.wait(0.1):
            drop_from_page_cache(self.file)

    def stop(self):
        self.stopping.set()
        self.dropper.join()
        super().stop()

    def stats(self, *names):
        fields = self.memcached_stats()
        return [int(fields[name]) for name in names]

    def traffic(self):
        written, objects, moved = self.stats("extstore_bytes_written", "extstore_objects_written", "extstore_compact_rescues")
        return *self.stats("get_hits", "get_extstore"), written * (objects - moved) // max(objects, 1), written

    def get_request(self, keys):
        return b"get%s\r\n" % b"".join([b" key:%d" % (KEY_BASE + key) for key in keys])

    def read_hits(self, client, _):
        hits = 0
        while (line := client.file.readline()).startswith(b"VALUE"):
            self.check_value(client, int(line.split()[1].removeprefix(b"key:")) - KEY_BASE)
            hits += 1
        if line != b"END\r\n":
            raise SystemExit(f"{self.name} answered a get with {line}\n{self.log()}")
        return hits

    def fullness(self):
        live, size = self.stats("extstore_bytes_used", "extstore_limit_maxbytes")
        return live / size

    def chunks(self):
        """A dict from chunk size to the number in use."""
        slabs = self.memcached_stats("slabs")
        return {int(size): int(slabs[name.replace("chunk_size", "used_chunks")]) for name, size in slabs.items() if name.endswith(":chunk_size")}

    def wait_for_disk(self):
        deadline = time.monotonic() + 2
        while time.monotonic() < deadline:
            in_ram = sum(count for size, count in self.chunks().items() if size > VALUE_BYTES)
            if in_ram <= self.backlog_keys and self.stats("extstore_pages_free")[0] >= 5:
                return
            time.sleep(0.002)

    def keep_new_values_in_ram(self):
        with socket.create_connection(("127.0.0.1", self.port)) as connection:
            connection.sendall(b"extstore item_age 86400\r\n")
            if (reply := connection.recv(100)) != b"OK\r\n":
                raise SystemExit(f"memcached refused to change item_age: {reply}")

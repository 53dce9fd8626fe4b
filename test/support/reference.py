"""Redis 8.8 as the reference of the differential tests, live or recorded.

A test passes its inputs and a function that observes a server. The result is plain data: text, numbers, lists. With Redis 8.8
installed the function runs against it, and the test also fails if the recording differs. Without it, or with --matrix, the
result is read from test/compat/recorded, which has one line per result: its name, a digest of the inputs, and JSON in which long
texts are digests. A failure then shows no expected text, and is not shrunk. A compressed recording could not be merged, and Debian's
Redis 7.0 as the reference would need an exception for every reply that has changed since.

Each of Redis's modules is a reference of its own: a server with that module alone, and a subdirectory of recordings.

After changing a script, a template or a table of cases, record again with `pytest test --record`, or with one file or
-k. Only results that have changed are rewritten, so delete a file of recorded/ first to drop those of removed tests. To
record a module's results, list its .so file in BASALT_PEER_MODULES, and add --module NAME.

NAME is the module's name in MODULE LIST. Vector sets are built into Redis, and need no file.
"""

import base64
import functools
import hashlib
import json
import operator
import os
import subprocess

from support.server import NEWER_PEERS, ROOT, Server

RECORDED = ROOT / "test/compat/recorded"
RECORD_COMMAND = "/usr/bin/python3 -m pytest test --record"
TEXT_MAX = 12  # longer texts are recorded as digests
DIGEST_MARK = "#"


def find_peer(version):
    """Returns the path of the server whose --version starts with this text, or None."""
    for path in NEWER_PEERS:
        if subprocess.run([path, "--version"], capture_output=True, check=False).stdout.startswith(version.encode()):
            return path
    return None


@functools.cache
def module_args(program):
    """Maps the name of each module that is built in, or whose file BASALT_PEER_MODULES lists, to the options that load it."""
    found = {}
    for args in [{}, *({"loadmodule": os.path.abspath(path)} for path in os.environ.get("BASALT_PEER_MODULES", "").split(":") if path)]:
        with Server(program=program, args=args) as redis:
            found = {entry[1].decode(): args for entry in redis.client()("MODULE", "LIST")} | found
    return found


def digest(text):
    return DIGEST_MARK + base64.b64encode(hashlib.sha1(text.encode()).digest()[:6]).decode()


class Digest:
    """Stands for a recorded text, and equals it."""

    def __init__(self, recorded):
        self.recorded = recorded

    def __eq__(self, text):
        return isinstance(text, str) and digest(text) == self.recorded

    def __repr__(self):
        return f"(a text with the digest {self.recorded}; to see it, install Redis 8.8 and run without --matrix)"


def map_texts(value, convert):
    if isinstance(value, (list, tuple)):
        return [map_texts(item, convert) for item in value]
    return convert(value) if isinstance(value, str) else value


def compact(value):
    return map_texts(value, lambda text: digest(text) if len(text) > TEXT_MAX or text.startswith(DIGEST_MARK) else text)


def expand(value):
    return map_texts(value, lambda text: Digest(text) if text.startswith(DIGEST_MARK) else text)


class Recording:
    """The recorded results of one file of tests."""

    def __init__(self, path):
        self.path = path
        lines = path.read_text().splitlines() if path.exists() else []
        self.entries = {name: (inputs, text) for name, inputs, text in (line.split("\t") for line in lines)}

    def find(self, name, inputs):
        """Returns the result, or None if it was not recorded for these inputs."""
        recorded_inputs, text = self.entries.get(name, (None, None))
        return expand(json.loads(text)) if recorded_inputs == digest(repr(inputs)) else None

    def put(self, name, inputs, result):
        self.entries[name] = digest(repr(inputs)), json.dumps(compact(result), separators=(",", ":"))
        self.path.parent.mkdir(exist_ok=True)
        self.path.write_text("".join("\t".join((name, *entry)) + "\n" for name, entry in sorted(self.entries.items())))


class Reference:
    """What Redis 8.8 does. One instance per module serves all tests of a worker; the `reference` fixture sets `test`.
    `program` is None unless both the server and the module are installed. With `trusts_recording`, Redis runs only for results
    that are not recorded."""

    def __init__(self, program, is_recording, module=None, trusts_recording=False):
        self.args = module_args(program).get(module) if program and module else {}
        self.program = None if self.args is None else program
        self.is_recording, self.trusts_recording = is_recording, trusts_recording
        self.directory = RECORDED / (module or "")
        self.peer = "Redis 8.8" + f" and its module {module}" * bool(module)
        self.record_command = RECORD_COMMAND + f" --module {module}" * bool(module)
        self.test = None
        self.stale = []  # names of the current test's results that must be recorded again
        self.recordings = {}
        self.results = {}
        self.shared = None

    def new_server(self, args=None):
        """Returns a Redis 8.8 server, not yet started."""
        return Server(program=self.program, args={"enable-debug-command": "yes", **self.args, **(args or {})})

    def server(self):
        """Returns the shared Redis 8.8 server."""
        self.shared = self.shared or self.new_server().start()
        return self.shared

    def stop(self):
        if self.shared:
            self.shared.stop()

    def observe(self, observe, args):
        if args is not None:
            with self.new_server(args) as server:
                return observe(server)
        try:
            return observe(self.server())
        finally:
            self.shared.close_clients()

    def __call__(self, name, inputs, observe, args=None, same=operator.eq):
        """Returns observe(Redis). `inputs` is whatever determines that. With `args`, Redis is started just for this call.
        `same(result, recorded)` decides whether the recording is current."""
        if self.test not in self.recordings:
            self.recordings[self.test] = Recording(self.directory / f"{self.test}.tsv")
        recording = self.recordings[self.test]
        recorded = recording.find(name, inputs)
        if not self.program or (self.trusts_recording and recorded is not None):
            assert recorded is not None, f"'{name}' is not recorded for these inputs; with {self.peer}, run: {self.record_command}"
            return recorded
        if (self.test, name) not in self.results:
            result = self.results[self.test, name] = map_texts(self.observe(observe, args), str)
            if recorded is None or not same(result, recorded):
                if self.is_recording:
                    recording.put(name, inputs, result)
                else:
                    self.stale.append(name)
        return self.results[self.test, name]

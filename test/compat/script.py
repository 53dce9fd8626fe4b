"""Runs command scripts and compares the replies of two servers.

A section starts with `== title` and runs on an empty server. Each line is a command in redis-cli's syntax. Replies must
match byte for byte, apart from the hint that ends an error of CONFIG SET, unless the line starts with a mode:

    ~unordered   arrays, sets and maps in any order
    ~near:N      integers, also inside arrays, may differ by N; -1 and -2 must match exactly
    ~close:N     numbers in doubles and strings may differ by N, relatively above 1; ~MODE+close:N applies a mode first
    ~type        only the reply's type
    ~shape       nested types and lengths
    ~hello       like ~shape, without the list of modules
    ~categories  ACL categories, without those of modules
    ~payload     a DUMP payload without its version and checksum
    ~code        only the first word of an error
    ~scan        iterates a SCAN to the end, and compares the set of keys

Directives:

    @on NAME           sends the following lines on this connection, opened on first use; the default is `main`
    @sleep MS          sleeps
    @read N            reads and compares N more replies or messages (default 1)
    @raw "bytes"       writes raw bytes; compares the response and whether the server has closed the connection
    @only resp2|resp3  restricts the section to one protocol
    @no-events REASON  the section's notifications and dirty counter are not compared
    @cleanup COMMAND   always runs at the end of the section; the reply is not compared
    @module NAME       the file is compared with a Redis that has loaded that module alone"""

import re
import time
from dataclasses import dataclass, field
from pathlib import Path

from extension import extension
from support.resp import Client, Closed, Error, Map, SetReply, Status, encode, show, split_line
from support.wait import let_time_pass

SILENCE_SECONDS = 0.02
PAYLOAD_FOOTER_BYTES = 10  # RDB version and checksum
# Basalt ends the error for a bad value of a directive with an example. All that precedes it must be Redis's text.
CONFIG_HINT = re.compile(rb"^(-ERR CONFIG SET failed .*) \(hint: .*\)(?=\r\n)")
NUMBER = re.compile(r"-?\d+(?:\.\d+)?(?:[eE][-+]?\d+)?")


@dataclass
class Line:
    number: int
    text: str
    args: list
    how: str = "exact"
    module: str = None


@dataclass
class Section:
    path: str
    title: str
    module: str = None
    lines: list = field(default_factory=list)
    cleanup: list = field(default_factory=list)
    resps: tuple = (2, 3)
    has_same_events: bool = True

    @property
    def name(self):
        return f"{Path(self.path).stem}:{re.sub(r'[^a-zA-Z0-9]+', '_', self.title).strip('_')}"

    @property
    def inputs(self):
        return [line.text for line in self.lines]


def read_script(path):
    """Parses a script file into sections."""
    sections, module = [], None
    for number, text in enumerate(Path(path).read_text().splitlines(), 1):
        text = text.strip()
        if not text or text.startswith("# ") or text == "#":
            continue
        if text.startswith("== "):
            sections.append(Section(str(path), text[3:], module))
        elif text.startswith("@module "):
            module = text[8:]
        elif text.startswith("@only "):
            sections[-1].resps = (int(text[-1]),)
        elif text.startswith("@no-events "):
            sections[-1].has_same_events = False
        elif text.startswith("@cleanup "):
            sections[-1].cleanup.append(split_line(text[9:]))
        else:
            how = "exact"
            command = text
            if text.startswith("~"):
                word, command = text.split(" ", 1)
                how = word[1:]
            try:
                args = split_line(command)
            except ValueError as error:
                raise ValueError(f"{path}:{number}: {error}") from error
            sections[-1].lines.append(Line(number, text, args, how, module))
    return sections


@dataclass
class Reply:
    """A reply's raw bytes and parsed value, and whether the server closed the connection."""

    raw: bytes
    replies: list
    closed: bool = False


def drain(client, wanted=None):
    """Reads until the server goes idle, closes the connection, or has sent `wanted` bytes."""
    closed = False
    deadline = time.monotonic() + 30
    while time.monotonic() < deadline:
        if wanted is not None and len(client.buffer) >= wanted.size and not wanted.closed:
            client.is_silent(0.01)
            break
        before = len(client.buffer)
        closed = not read_more(client, 1.0 if wanted is not None else SILENCE_SECONDS)
        if closed or (wanted is None and len(client.buffer) == before):
            break
    raw = bytes(client.buffer)
    client.buffer.clear()
    return Reply(raw, [], closed)


def wait_for_event_loop(redis):
    """Returns once Redis has processed what was sent to it: it has one thread, which reads every ready socket per iteration."""
    with Client(redis.port) as client:
        for _ in range(10):
            client("PING")


def read_more(client, seconds):
    """Appends received data to the buffer; returns False at EOF."""
    client.sock.settimeout(seconds)
    try:
        more = client.sock.recv(1 << 16)
    except TimeoutError:
        return True
    except ConnectionError:
        return False
    client.buffer += more
    return bool(more)


def follow_scan(client, args):
    """Iterates a SCAN to cursor 0 and returns the distinct keys in a comparable form."""
    found = set()
    for _ in range(10000):
        reply = client(*args)
        if not isinstance(reply, list):
            break
        found.update(reply[1])
        if reply[0] == b"0":
            return Reply(repr(sorted(found)).encode(), [])
        args = [args[0], reply[0], *args[2:]]
    return Reply(client.raw, [])


@dataclass
class ExpectedOutput:
    size: int
    closed: bool


class SectionRunner:
    """Runs a section on one server."""

    def __init__(self, server, resp):
        self.server = server
        self.resp = resp
        self.clients = {}
        self.current = "main"

    def client(self):
        if self.current not in self.clients:
            self.clients[self.current] = Client(self.server.port, resp=self.resp, timeout=60.0)
        return self.clients[self.current]

    def step(self, line, expected=None):
        """Runs one line and returns its comparable reply. `expected` is that of Redis, unless the server is Redis."""
        return comparable(line, self.run(line, expected))

    def run(self, line, expected):
        word = line.args[0]
        if word == b"@on":
            self.current = line.args[1].decode()
            return None
        if word == b"@sleep":
            let_time_pass(float(line.args[1]) / 1000, "the script asks for it")
            return None
        client = self.client()
        if word == b"@read":
            return self.read_more(client, int(line.args[1]) if len(line.args) > 1 else 1)
        if word == b"@raw":
            client.send_raw(line.args[1])
            if not expected:
                wait_for_event_loop(self.server)
            return drain(client, ExpectedOutput(*expected[:2]) if expected else None)
        try:
            if line.how == "scan":
                return follow_scan(client, line.args)
            client.sock.sendall(encode(*line.args))
            reply = client.read()
            return Reply(client.raw, [reply])
        except (Closed, ConnectionError):
            return Reply(bytes(client.buffer), [], True)
        except TimeoutError:
            return Reply(b"(no reply)", [], False)

    @staticmethod
    def read_more(client, count):
        """Reads push messages, or the remaining replies of a command that has several."""
        raw, replies = b"", []
        try:
            for _ in range(count):
                replies.append(client.read())
                raw += client.raw
        except (Closed, ConnectionError):
            return Reply(raw + bytes(client.buffer), [], True)
        except TimeoutError:
            return Reply(raw + b"(no reply)", [], False)
        return Reply(raw, replies)

    def close(self, section):
        for client in self.clients.values():
            client.close()
        with Client(self.server.port) as client:
            for command in section.cleanup:
                client(*command)


def run_section(server, section, resp, expected=None):
    """Runs a section and returns the comparable replies."""
    with Client(server.port) as client:
        client("FLUSHALL")
    runner = SectionRunner(server, resp)
    replies = []
    try:
        for i, line in enumerate(section.lines):
            replies.append(runner.step(line, expected[i] if expected else None))
    finally:
        runner.close(section)
    return replies


def kind(reply):
    if isinstance(reply, bool):
        return "bool"
    for cls in (Status, Error, Map, SetReply):
        if isinstance(reply, cls):
            return cls.__name__
    return type(reply).__name__


def shape(reply):
    if isinstance(reply, (list, tuple)):
        return [kind(reply)] + [shape(item) for item in reply]
    return kind(reply)


def near(a, b, limit):
    if isinstance(a, list) and isinstance(b, list):
        return len(a) == len(b) and all(near(x, y, limit) for x, y in zip(a, b))
    if isinstance(a, int) and isinstance(b, int):
        return a == b or (min(a, b) >= 0 and abs(a - b) <= limit)
    return a == b


def with_numbers(reply):
    """Returns a reply as nested lists of integers and texts."""
    if isinstance(reply, (list, tuple)):
        return [kind(reply), *map(with_numbers, reply)]
    return reply if isinstance(reply, int) else repr(reply)


def split_numbers(reply):
    """Returns a text of the reply without the numbers in its doubles and strings, and those numbers."""
    if isinstance(reply, (list, tuple)):
        parts = [split_numbers(item) for item in reply]
        return [f"{kind(reply)}({', '.join(text for text, _ in parts)})", [number for _, numbers in parts for number in numbers]]
    if isinstance(reply, (int, Error)):
        return [repr(reply), []]
    return [kind(reply) + NUMBER.sub("#", repr(reply)), [float(number) for number in NUMBER.findall(repr(reply))]]


def is_close(a, b, limit):
    return a == b or abs(a - b) / max(1, abs(a), abs(b)) <= limit


def unordered(reply):
    if isinstance(reply, tuple):
        return [unordered(item) for item in reply]
    if isinstance(reply, list):
        return [kind(reply)] + sorted((unordered(item) for item in reply), key=repr)
    return reply


# What each comparison mode keeps of a parsed reply.
MODES = {
    "unordered": lambda reply: repr(unordered(reply)),
    "near": with_numbers,
    "close": split_numbers,
    "type": kind,
    "shape": lambda reply: repr(shape(reply)),
    "code": lambda reply: reply.code if isinstance(reply, Error) else repr(reply),
    "payload": lambda reply: repr(reply[:-PAYLOAD_FOOTER_BYTES] if isinstance(reply, bytes) else reply),
    "categories": lambda reply: repr(reply[:reply.index(b"scripting") + 1]),
    "hello": lambda reply: repr(without_server_details(reply)),
}


def reduce(reply, how, module):
    """Applies a comparison mode. One of a module comes first in `name+close:N`."""
    modes = MODES | extension(module, "MODES", {})
    for name in how.partition(":")[0].split("+"):
        reply = modes[name](reply)
    return reply


def tolerance(how):
    """Returns N of the mode close:N, or None."""
    return float(how.partition("close:")[2]) if "close:" in how else None


def without_server_details(reply):
    """Returns the shape of a reply in which HELLO's list of modules is empty: Redis 8.8 has vector sets built in."""
    if not isinstance(reply, (list, tuple)):
        return kind(reply)
    return [kind(reply)] + [without_server_details(item) for i, item in enumerate(reply) if i == 0 or reply[i - 1] != b"modules"]


def comparable(line, reply):
    """Returns what is compared of a line's reply, as data that can be recorded."""
    if reply is None:
        return None
    if line.args[0] == b"@raw":
        return [len(reply.raw), reply.closed, show(reply.raw)]
    if line.how == "exact" or not reply.replies:
        return show(CONFIG_HINT.sub(rb"\1", reply.raw)) + (" (closed)" if reply.closed else "")
    return reduce(reply.replies if len(reply.replies) > 1 else reply.replies[0], line.how, line.module)


def same(line, a, b):
    if tolerance(line.how) and isinstance(a, list) and isinstance(b, list):
        return a[0] == b[0] and all(is_close(x, y, tolerance(line.how)) for x, y in zip(a[1], b[1]))
    return near(a, b, int(line.how[5:])) if line.how.startswith("near:") else a == b


def differences(section, ours, theirs):
    """Describes each comparable reply that differs."""
    return [f"{Path(section.path).name}:{line.number}: {line.text}\n    Redis : {str(b)[:900]}\n    Basalt: {str(a)[:900]}"
            for line, a, b in zip(section.lines, ours, theirs) if not same(line, a, b)]

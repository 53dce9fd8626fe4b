"""Runs command scripts and compares the replies of two servers. README.md describes the script format."""

import re
import time
from dataclasses import dataclass, field
from pathlib import Path

from support.resp import Client, Closed, Error, Map, SetReply, Status, encode, show, split_line

SILENCE_SECONDS = 0.02


@dataclass
class Line:
    number: int
    text: str
    args: list
    how: str = "exact"


@dataclass
class Section:
    path: str
    title: str
    lines: list = field(default_factory=list)
    cleanup: list = field(default_factory=list)
    resps: tuple = (2, 3)

    @property
    def name(self):
        return f"{Path(self.path).stem}:{re.sub(r'[^a-zA-Z0-9]+', '_', self.title).strip('_')}"


def read_script(path):
    """Parses a script file into sections."""
    sections = []
    for number, text in enumerate(Path(path).read_text().splitlines(), 1):
        text = text.strip()
        if not text or text.startswith("# ") or text == "#":
            continue
        if text.startswith("== "):
            sections.append(Section(str(path), text[3:]))
        elif text.startswith("@only "):
            sections[-1].resps = (int(text[-1]),)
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
            sections[-1].lines.append(Line(number, text, args, how))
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
        """Runs one line; returns None if there is nothing to compare."""
        word = line.args[0]
        if word == b"@on":
            self.current = line.args[1].decode()
            return None
        if word == b"@sleep":
            time.sleep(float(line.args[1]) / 1000)
            return None
        client = self.client()
        if word == b"@read":
            return self.read_more(client, int(line.args[1]) if len(line.args) > 1 else 1)
        if word == b"@raw":
            client.send_raw(line.args[1])
            if not expected:
                wait_for_event_loop(self.server)
            return drain(client, ExpectedOutput(len(expected.raw), expected.closed) if expected else None)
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
    """Runs a section and returns the replies."""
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
    if isinstance(a, bytes) and isinstance(b, bytes) and a.isdigit() and b.isdigit():
        return abs(int(a) - int(b)) <= limit
    if isinstance(a, int) and isinstance(b, int):
        return a == b or (min(a, b) >= 0 and abs(a - b) <= limit)
    return a == b


def same_floats(a, b):
    if isinstance(a, list) and isinstance(b, list):
        return len(a) == len(b) and all(same_floats(x, y) for x, y in zip(a, b))
    if kind(a) != kind(b):
        return False
    try:
        return a == b or (isinstance(a, bytes) and float(a) == float(b))
    except ValueError:
        return False


def unordered(reply):
    if isinstance(reply, (list, tuple)):
        return [kind(reply)] + sorted((unordered(item) for item in reply), key=repr)
    return reply


def same(how, ours, theirs):
    """Compares two replies using the comparison mode `how`."""
    if ours.closed != theirs.closed:
        return False
    if how == "exact" or not (ours.replies and theirs.replies):
        return ours.raw == theirs.raw
    a, b = (ours.replies, theirs.replies) if len(theirs.replies) > 1 else (ours.replies[0], theirs.replies[0])
    if how == "unordered":
        return unordered(a) == unordered(b)
    if how == "float":
        return same_floats(a, b)
    if how.startswith("near:"):
        return kind(a) == kind(b) and near(a, b, int(how[5:]))
    if how == "type":
        return kind(a) == kind(b)
    if how == "shape":
        return shape(a) == shape(b)
    if how == "code":
        return isinstance(a, Error) and isinstance(b, Error) and a.code == b.code
    raise ValueError(f"unknown comparison mode: {how}")


def differences(section, ours, theirs):
    """Describes each reply that differs."""
    found = []
    for line, a, b in zip(section.lines, ours, theirs):
        if a is not None and not same(line.how, a, b):
            found.append(f"{Path(section.path).name}:{line.number}: {line.text}\n"
                         f"    Redis : {show(b.raw)[:600]}{' (closed)' if b.closed else ''}\n"
                         f"    Basalt: {show(a.raw)[:600]}{' (closed)' if a.closed else ''}")
    return found



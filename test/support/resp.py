"""A small RESP client for tests. It exposes both the parsed value and the exact bytes of each reply.

Types. A status is a `Status`, an error an `Error` (a value, never raised), a bulk string `bytes`, a null `None`,
an array `list`. RESP3 adds `float`, `bool`, `Map` (a list of pairs, in order), `SetReply`, `Push`, `Verbatim` and `BigNumber`.
All of them compare by value.
"""

import os
import shlex
import socket
import time

STATUS, ERROR, INTEGER, BULK, ARRAY = b"+-:$*"
WAIT_SECONDS_MAX = int(os.environ.get("BASALT_WAIT_SECONDS", "30"))  # turns a hang into a failure


class Status(str):
    """A simple string such as +OK."""


class Error(str):
    """An error reply, without its leading minus sign."""

    @property
    def code(self):
        return self.split(" ", 1)[0]


class Map(list):
    """A RESP3 map: pairs in wire order."""

    def as_dict(self):
        return dict(self)


class SetReply(list):
    """A RESP3 set."""


class Push(list):
    """A RESP3 push message."""


class Verbatim(bytes):
    """A RESP3 verbatim string without its format prefix."""


class BigNumber(int):
    """A RESP3 big number."""


class Incomplete(Exception):
    """The buffer ends before the reply does."""


class ProtocolError(Exception):
    """The bytes are not valid RESP."""


class Closed(Exception):
    """The server has closed the connection."""


def _sized(buffer, at, size):
    end = at + size
    if len(buffer) < end + 2:
        raise Incomplete
    if buffer[end:end + 2] != b"\r\n":
        raise ProtocolError(f"missing CRLF after a bulk string: {bytes(buffer[at:end + 2])!r}")
    return bytes(buffer[at:end]), end + 2


def _items(buffer, at, count):
    items, find = [], buffer.find
    for _ in range(count):
        start = find(b"\r\n", at) + 2
        if start > 1 and buffer[at] == BULK and (size := int(buffer[at + 1:start - 2])) >= 0:  # the common case, without a call
            end = start + size
            if buffer[end:end + 2] == b"\r\n":
                items.append(bytes(buffer[start:end]))
                at = end + 2
                continue
        item, at = parse(buffer, at)
        items.append(item)
    return items, at


def _pairs(buffer, at, count):
    items, at = _items(buffer, at, 2 * count)
    return Map(zip(items[::2], items[1::2])), at


def parse(buffer, at=0):
    """Returns (reply, offset after it); raises Incomplete or ProtocolError."""
    end = buffer.find(b"\r\n", at + 1)
    if end < 0:
        raise Incomplete
    kind, line, at = buffer[at], buffer[at + 1:end], end + 2
    if kind == INTEGER:
        return int(line), at
    if kind == STATUS:
        return Status(line, "latin-1"), at
    if kind == BULK:
        return (None, at) if line == b"-1" else _sized(buffer, at, int(line))
    if kind == ARRAY:
        return (None, at) if line == b"-1" else _items(buffer, at, int(line))
    if kind == ERROR:
        return Error(line, "latin-1"), at
    return _parse_resp3(bytes([kind]), bytes(line), buffer, at)


def _parse_resp3(kind, line, buffer, at):
    if kind == b"_":
        return None, at
    if kind == b",":
        return float(line), at
    if kind == b"#":
        return line == b"t", at
    if kind == b"(":
        return BigNumber(line), at
    if kind == b"=":
        text, at = _sized(buffer, at, int(line))
        return Verbatim(text[4:]), at
    if kind == b"!":
        text, at = _sized(buffer, at, int(line))
        return Error(text.decode("latin-1")), at
    if kind == b"%":
        return _pairs(buffer, at, int(line))
    if kind == b"|":
        _, at = _pairs(buffer, at, int(line))
        return parse(buffer, at)
    if kind == b"~":
        items, at = _items(buffer, at, int(line))
        return SetReply(items), at
    if kind == b">":
        items, at = _items(buffer, at, int(line))
        return Push(items), at
    raise ProtocolError(f"a reply cannot begin with {kind!r}")


_BULK_HEADERS = [b"$%d\r\n" % size for size in range(1024)]


def encode(*args):
    """Encodes one command as RESP: str as UTF-8, numbers in decimal. Only the join copies a large argument."""
    out = [b"*%d\r\n" % len(args)]
    for arg in args:
        if type(arg) is str:
            arg = arg.encode()
        elif not isinstance(arg, (bytes, bytearray)):
            arg = str(arg).encode()
        size = len(arg)
        out += (_BULK_HEADERS[size] if size < len(_BULK_HEADERS) else b"$%d\r\n" % size, arg, b"\r\n")
    return b"".join(out)


_ESCAPES = {"n": b"\n", "r": b"\r", "t": b"\t", "b": b"\b", "a": b"\a"}


def split_line(text):
    """Splits a line into arguments as redis-cli does: "..." with \\n, \\xHH; '...' with \\' only."""
    if '"' not in text and "'" not in text:
        return [word.encode() for word in text.split()]
    args = []
    i = 0
    while True:
        while i < len(text) and text[i].isspace():
            i += 1
        if i == len(text):
            return args
        arg, i = _argument(text, i)
        args.append(arg)


def _argument(text, i):
    out = bytearray()
    quote = None
    while True:
        if i == len(text):
            if quote:
                raise ValueError(f"no closing quote: {text}")
            return bytes(out), i
        char = text[i]
        if quote is None and char.isspace():
            return bytes(out), i
        if quote is None and char in "\"'":
            quote = char
        elif quote and char == quote:
            quote = None
        elif quote == '"' and text[i:i + 2] == "\\x":
            out.append(int(text[i + 2:i + 4], 16))
            i += 3
        elif quote == '"' and char == "\\":
            i += 1
            out += _ESCAPES.get(text[i], text[i].encode("utf-8"))
        elif quote == "'" and text[i:i + 2] == "\\'":
            out += b"'"
            i += 1
        else:
            out += char.encode("utf-8")
        i += 1


class Client:
    """One connection. Calls time out rather than hang a test. `tls` is an SSLContext, and `source` the local IP address."""

    def __init__(self, port=None, path=None, host="127.0.0.1", resp=2, timeout=WAIT_SECONDS_MAX, tls=None, source=None):
        if path:
            self.sock = socket.socket(socket.AF_UNIX)
            self.sock.settimeout(timeout)
            self.sock.connect(path)
        else:
            self.sock = socket.create_connection((host, port), timeout=timeout, source_address=source and (source, 0))
            self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.sock = tls.wrap_socket(self.sock, server_hostname="localhost")
        self.timeout = timeout
        self.buffer = bytearray()
        self.pushes = []
        self.raw = b""
        self.resp = 2
        if resp == 3:
            hello = self("HELLO", "3")
            assert isinstance(hello, Map), hello
            self.resp = 3

    def send(self, *args):
        """Sends one command and does not read."""
        self.sock.sendall(encode(*args))

    def send_raw(self, data):
        self.sock.sendall(data)

    def read(self, timeout=None):
        """The next reply, pushes included; `raw` then holds its bytes."""
        timeout = self.timeout if timeout is None else timeout
        if self.sock.gettimeout() != timeout:  # setting it is a system call
            self.sock.settimeout(timeout)
        while True:
            if self.buffer:
                try:
                    reply, end = parse(self.buffer)
                except Incomplete:
                    pass
                else:
                    self.raw = bytes(self.buffer[:end])
                    del self.buffer[:end]
                    return reply
            self.receive()

    def receive(self):
        """Waits for more data and appends it to `buffer`."""
        try:
            more = self.sock.recv(max(1 << 16, 8 * len(self.buffer)))  # parsing restarts after every read
        except ConnectionResetError:
            more = b""
        if not more:
            raise Closed(f"closed with {bytes(self.buffer)!r} unread")
        self.buffer += more

    def skip_reply(self, expected):
        """Discards the next reply and returns whether it was exactly these bytes. Such a reply is not parsed, which saves time."""
        while len(self.buffer) < len(expected) and expected.startswith(self.buffer):
            self.receive()
        if not self.buffer.startswith(expected):
            self.reply()
            return False
        del self.buffer[:len(expected)]
        return True

    def reply(self, timeout=None):
        """Returns the next reply, appending any push messages before it to `pushes`."""
        while True:
            reply = self.read(timeout)
            if not isinstance(reply, Push):
                return reply
            self.pushes.append(reply)

    def __call__(self, *args):
        self.send(*args)
        return self.reply()

    def do(self, line):
        """Runs a command written as in redis-cli."""
        return self(*split_line(line))

    def call_raw(self, *args):
        """Runs a command and returns (reply, its exact bytes)."""
        reply = self(*args)
        return reply, self.raw

    def pipeline(self, *commands):
        """Sends several commands (tuples or lines) in one write; returns their replies."""
        commands = [split_line(c) if isinstance(c, str) else c for c in commands]
        self.sock.sendall(b"".join([encode(*c) for c in commands]))
        return [self.reply() for _ in commands]

    def is_closed(self, timeout=WAIT_SECONDS_MAX):
        """Waits for the server to close the connection; False on timeout. Received data is appended to `buffer`."""
        deadline = time.monotonic() + timeout
        while time.monotonic() < deadline:
            self.sock.settimeout(max(0.01, deadline - time.monotonic()))
            try:
                more = self.sock.recv(1 << 16)
            except (TimeoutError, socket.timeout):
                return False
            except ConnectionError:
                return True
            if not more:
                return True
            self.buffer += more
        return False

    def is_silent(self, seconds=0.05):
        """Returns True if nothing arrives within `seconds`."""
        if self.buffer:
            return False
        self.sock.settimeout(seconds)
        try:
            more = self.sock.recv(1 << 16)
        except (TimeoutError, socket.timeout):
            return True
        finally:
            self.sock.settimeout(self.timeout)  # for callers that read the socket directly
        self.buffer += more
        return False

    def address(self):
        """As the server sees it."""
        return "%s:%d" % self.sock.getsockname()

    def close(self):
        self.sock.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


def show(raw):
    """Formats RESP bytes for a failure message."""
    return raw.decode("latin-1").replace("\r\n", "\\r\\n ").strip()


def info_dict(text):
    """Parses an INFO reply into {field: value}."""
    lines = bytes(text).decode().splitlines()
    return dict(line.split(":", 1) for line in lines if ":" in line and not line.startswith("#"))


def info_number(client, field):
    """An integer field of INFO."""
    return int(info_dict(client("INFO"))[field])


def used_memory(client):
    return int(info_dict(client("INFO", "memory"))["used_memory"])


def persistence_info(client):
    return info_dict(client("INFO", "persistence"))


def pairs(reply):
    """A map of RESP2 or RESP3 as a dictionary."""
    return dict(reply) if isinstance(reply, Map) else dict(zip(reply[::2], reply[1::2]))


def quote(args):
    """A command as one line, for messages."""
    return " ".join(shlex.quote(a.decode("latin-1") if isinstance(a, bytes) else str(a)) for a in args)

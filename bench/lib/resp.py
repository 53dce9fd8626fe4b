"""A minimal blocking RESP client for setup and INFO commands."""

import select
import socket


def encode(args):
    """One command in RESP. An argument is bytes, or anything that str() accepts."""
    parts = [f"*{len(args)}\r\n".encode()]
    for arg in args:
        data = arg if isinstance(arg, bytes) else str(arg).encode()
        parts.append(b"$%d\r\n%s\r\n" % (len(data), data))
    return b"".join(parts)


class Client:
    """A connection to 127.0.0.1:port. Replies: str, int, None, list, or an Error."""

    class Error(Exception):
        """An error reply."""

    def __init__(self, port, timeout=10.0):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout)
        self.file = self.socket.makefile("rb")

    def close(self):
        self.file.close()
        self.socket.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def call(self, *args):
        self.socket.sendall(encode(args))
        return self._reply()

    def call_and_repeat(self, args, action):
        """Like call, but calls `action` until the reply begins, and at least once."""
        self.socket.sendall(encode(args))
        action()
        while not select.select([self.socket], [], [], 0)[0]:
            action()
        return self._reply()

    def pipeline(self, commands):
        """Sends all commands, then returns their replies."""
        self.socket.sendall(b"".join(map(encode, commands)))
        return [self._reply() for _ in commands]

    def call_and_discard(self, *args):
        """Like call, but does not parse a reply that is no error: much faster for a large one."""
        marker = "end of a discarded reply"
        self.socket.sendall(encode(args) + encode(["ECHO", marker]))
        first = tail = self.file.readline()
        while not tail.endswith(f"{marker}\r\n".encode()):
            if not (data := self.file.read1(1 << 20)):
                raise ConnectionError("connection closed")
            tail = tail[-64:] + data
        if first.startswith(b"-"):
            raise Client.Error(first[1:-2].decode("utf-8", "replace"))

    def _reply(self):
        line = self.file.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("connection closed")
        kind, text = line[:1], line[1:-2].decode("utf-8", "replace")
        if kind == b"-":
            raise Client.Error(text)
        if kind == b":":
            return int(text)
        if kind == b"$":
            if int(text) < 0:
                return None
            data = self.file.read(int(text) + 2)
            return data[:-2].decode("utf-8", "replace")
        if kind in (b"*", b"~", b"%"):
            return [self._reply() for _ in range(int(text) * (2 if kind == b"%" else 1))]
        return text


def info(client, *sections):
    """INFO sections as one dict of strings."""
    lines = (client.call("INFO", *sections) or "").splitlines()
    return dict(line.split(":", 1) for line in lines if ":" in line)

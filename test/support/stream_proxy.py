"""A proxy in front of a primary that tells a replica's link from its shard streams, and can tamper with each."""

import contextlib
import re
import socket
import threading

LINK = "link"
HEARTBEAT = b"\n"


class StreamProxy:
    """Connections are named LINK or by their stream index. `edits` maps a name to a function that gets each frame or heartbeat
    of a stream, or each piece read from the link, and returns what to forward.
    Streams go to `stream_port`; None closes them at once."""

    def __init__(self, port):
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port, self.link_port, self.stream_port = self.listener.getsockname()[1], port, port
        self.edits, self.sockets = {}, {}
        self.renamed = {}  # the index that a stream asks for, to the one that the primary is told
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._connect, args=(self.listener.accept()[0],), daemon=True).start()

    def _connect(self, replica):
        with contextlib.suppress(OSError), replica:
            request = replica.recv(65536)
            index = re.search(rb"index\r\n\$\d+\r\n(\d+)", request)
            name, port = (int(index[1]), self.stream_port) if index else (LINK, self.link_port)
            if port is None:
                return
            if index and (renamed := self.renamed.get(index[1])):
                request = request[:index.start(1)] + renamed + request[index.end(1):]
            with socket.create_connection(("127.0.0.1", port)) as primary:
                self.sockets[name] = replica, primary
                for sock in (replica, primary):
                    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                primary.sendall(request)
                threading.Thread(target=self._copy, args=(replica, primary), daemon=True).start()
                try:
                    self._forward(name, primary, replica)
                finally:
                    replica.shutdown(socket.SHUT_RDWR)

    @staticmethod
    def _copy(replica, primary):
        with contextlib.suppress(OSError):
            while data := replica.recv(65536):
                primary.sendall(data)
        with contextlib.suppress(OSError):
            primary.shutdown(socket.SHUT_RDWR)

    def _forward(self, name, primary, replica):
        with primary.makefile("rb") as file:
            while data := file.read1(65536) if name == LINK else file.readline():
                if name != LINK and data.startswith((b"#e ", b"#t ")):
                    fields = data.split()
                    has_dependencies = fields[0] == b"#e" and len(fields) == 6
                    data += file.read(int(fields[2], 16) + (int(fields[4], 16) if has_dependencies else 0))
                replica.sendall(self.edits.get(name, bytes)(data))

    def edit_once(self, name, edit):
        def once(data):
            del self.edits[name]
            return edit(data)
        self.edits[name] = once

    def cut(self, name):
        for sock in self.sockets[name]:
            with contextlib.suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


def edit_descriptor(position, value):
    """Returns an edit of the link that replaces one argument of the first REPLCONF ROUND."""
    def edit(data):
        start = data.index(b"$8\r\nREPLCONF\r\n$5\r\nROUND")
        lines = data[start:].split(b"\r\n")
        lines[2 * position:2 * position + 2] = b"$%d" % len(value), value
        return data[:start] + b"\r\n".join(lines)
    return edit

"""Some connections do everything that TCP allows, while the others check every reply."""

import contextlib
import fcntl
import random
import socket
import ssl
import struct
from pathlib import Path

import pytest
from support import tls
from support.preload import build_library
from support.resp import WAIT_SECONDS_MAX, encode, info_dict
from support.wait import let_time_pass

SIOCOUTQNSD = 0x894B
TCP_ESTABLISHED = 1
PASSWORD = "secret"
LARGE = bytes(range(256)) * 2048
LARGE_REPLIES = 10  # more than the kernel buffers for a connection


def bulk(data):
    return b"$%d\r\n%s\r\n" % (len(data), data)


class Unruly:
    """One connection. Its behaviours are generators, which yield wherever the other connections may have a turn."""

    def __init__(self, server, rng):
        self.rng = rng
        self.sock = socket.socket()
        self.sock.settimeout(WAIT_SECONDS_MAX)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.has_tls = server.has_tls and rng.random() < 0.4
        self.sock.connect(("127.0.0.1", server.tls_port if self.has_tls else server.port))
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = None
        self.is_logged_in = False
        self.expected = b""
        self.is_intact = True  # TCP may deliver an urgent byte as ordinary data if another one follows

    def wire(self, data):
        if not self.tls:
            return data
        self.tls.write(data)
        return self.outgoing.read()

    def receive(self):
        data = self.sock.recv(1 << 20)
        assert data, "the server has closed the connection"
        return data

    def read(self):
        while self.tls:
            with contextlib.suppress(ssl.SSLWantReadError):
                return self.tls.read(1 << 20)
            self.incoming.write(self.receive())
        return self.receive()

    def has_unsent(self):
        is_open = self.sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)[0] == TCP_ESTABLISHED
        return is_open and fcntl.ioctl(self.sock, SIOCOUTQNSD, bytes(4)) != bytes(4)

    def check_replies(self):
        received = bytearray()
        while self.is_intact and len(received) < len(self.expected):
            received += self.read()
        is_right = not self.is_intact or received == self.expected
        assert is_right, f"expected {self.expected[:80]!r}, got {bytes(received[:80])!r}"
        self.expected = b""

    def secure(self):
        if not self.has_tls or self.tls or not self.is_intact:
            return
        self.tls = tls.context().wrap_bio(self.incoming, self.outgoing, server_hostname="localhost")
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                return self.tls.do_handshake()
            self.sock.sendall(self.outgoing.read())
            self.incoming.write(self.receive())

    def request(self, size=None):
        """The bytes of a command, whose reply is then expected."""
        self.secure()
        text = self.rng.randbytes(size or self.rng.randint(1, 20))
        self.expected += bulk(text) if self.is_logged_in else b"-NOAUTH Authentication required.\r\n"
        return self.wire(encode("ECHO", text))

    def log_in(self):
        self.secure()
        self.sock.sendall(self.wire(encode("AUTH", PASSWORD)))
        self.expected += b"+OK\r\n"
        self.is_logged_in = True

    def whole_command(self):
        self.sock.sendall(self.request())
        yield
        self.check_replies()

    def single_bytes(self):
        for byte in self.request():
            self.sock.sendall(bytes([byte]))
            yield

    def urgent_bytes(self):
        self.is_intact &= not self.has_tls  # between plain commands, a line feed does no harm
        for _ in range(self.rng.choice((1, 20, 200))):
            self.sock.send(b"\n", socket.MSG_OOB)
            yield
            while self.has_unsent():  # only the last byte of a segment can be urgent
                let_time_pass(0.002, "the peer delays its acknowledgement")
                yield

    def large_argument(self):
        self.log_in()
        self.check_replies()
        data = self.request(self.rng.randint(20_000, 200_000))
        cut = self.rng.randrange(len(data))
        self.sock.sendall(data[:cut])
        yield
        if self.rng.random() < 0.3:
            self.is_intact = False
            yield from self.urgent_bytes()
        self.sock.sendall(data[cut:])

    def zero_window(self):
        self.log_in()
        self.check_replies()
        self.sock.sendall(self.wire(encode("GET", "large") * LARGE_REPLIES))
        self.expected += bulk(LARGE) * LARGE_REPLIES
        for _ in range(20):
            yield

    def half_close(self):
        self.sock.shutdown(socket.SHUT_WR)
        for _ in range(40):
            yield
        self.check_replies()

    def reset(self):
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        yield

    def live(self):
        behaviours = (self.whole_command, self.single_bytes, self.urgent_bytes, self.large_argument, self.zero_window)
        with self.sock:
            try:
                for behaviour in self.rng.choices(behaviours, (3, 2, 4, 2, 1), k=self.rng.randint(1, 3)):
                    yield from behaviour()
                yield from self.rng.choice((self.whole_command, self.half_close, self.reset))()
            except OSError:
                if self.is_intact:
                    raise


def preload_odd_kernel(monkeypatch, tmp_path, oddity):
    monkeypatch.setenv("LD_PRELOAD", str(build_library(Path(__file__).with_name("odd_kernel.c"), tmp_path)))
    monkeypatch.setenv(oddity, "1")


@pytest.mark.parametrize("way", ["ring", "workers", "fallback"])
def test_no_connection_disturbs_another(new_server, monkeypatch, tmp_path, seed, long, way):
    if way == "workers":
        preload_odd_kernel(monkeypatch, tmp_path, "FORCE_WORKERS")
    backend, shards = "epoll" if way == "fallback" else "io_uring", 2
    server = new_server(shards=shards, backend=backend, tls=True, args={"requirepass": PASSWORD})
    checkers = [server.client() for _ in range(2 * shards)]
    assert [checker("AUTH", PASSWORD) for checker in checkers] == ["OK"] * len(checkers)
    assert checkers[0]("SET", "large", LARGE) == "OK"
    rng = random.Random(seed)
    waiting, alive = int(60 * long), []
    while waiting or alive:
        while waiting and len(alive) < 8:
            alive.append(Unruly(server, rng).live())
            waiting -= 1
        alive = [life for life in alive if next(life, "ended") != "ended"]
        checker, text = rng.choice(checkers), rng.randbytes(rng.randint(1, 100))
        assert checker("ECHO", text) == text


def test_clients_that_half_close_and_do_not_read_hold_up_nobody(new_server):
    server = new_server(args={"requirepass": PASSWORD})
    client = server.client()
    assert client("AUTH", PASSWORD) == client("SET", "large", LARGE) == "OK"
    stalled = [Unruly(server, random.Random(0)) for _ in range(6)]
    for connection in stalled:
        for _ in connection.zero_window():
            assert client("PING") == "PONG"
        connection.sock.shutdown(socket.SHUT_WR)
    for connection in reversed(stalled):
        with connection.sock:
            connection.check_replies()


def test_io_uring_works_with_pages_of_64_kib(new_server, monkeypatch, tmp_path):
    preload_odd_kernel(monkeypatch, tmp_path, "LARGE_PAGES")
    client = new_server(shards=4).client()
    assert info_dict(client("INFO", "server"))["multiplexing_api"] == "io_uring"

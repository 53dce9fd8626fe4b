"""Connection handling."""


import pytest

from support.matrix import BACKENDS
from support.resp import encode
from support.wait import suspended, wait_for_info, wait_until

pytestmark = pytest.mark.smoke


def test_disconnect_in_the_middle_of_a_request(server):
    for size in (1, 10, 100, 30000):
        victim = server.client()
        victim.send_raw((b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$40000\r\n" + b"x" * 40000)[:size])
        victim.close()
    assert server.client()("PING") == "PONG"


def test_disconnect_with_pending_replies(server):
    for _ in range(20):
        victim = server.client()
        victim.send_raw(b"*2\r\n$4\r\nMGET\r\n$1\r\nk\r\n" * 500)
        victim.close()
    assert server.client()("PING") == "PONG"


def test_many_connections_at_once(server, tiered):
    count = tiered(40 if server.has_tls else 300, 300)  # a TLS handshake takes 30 ms under ASan
    crowd = [server.client() for _ in range(count)]
    for i, client in enumerate(crowd):
        client.send("SET", f"k{i}", i)
    assert [client.reply() for client in crowd] == ["OK"] * count
    assert crowd[0]("DBSIZE") == count


def test_replies_come_in_order_under_a_deep_pipeline(server):
    client = server.client()
    commands = []
    for i in range(3000):
        commands += [("SET", f"k{i % 50}", i), ("GET", f"k{i % 50}")]
    replies = client.pipeline(*commands)
    assert replies == [value for i in range(3000) for value in ("OK", str(i).encode())]


def test_large_replies_to_many_concurrent_clients(server):
    """Some replies are sent from a shared buffer before the loop iteration ends. The three sizes send whole batches,
    single replies or nothing early.
    """
    crowd = [server.client(timeout=30) for _ in range(30)]
    values = [b"%d " % i * (200, 2000, 20)[i % 3] for i in range(60)]
    crowd[0].pipeline(*(("SET", f"k{i}", value) for i, value in enumerate(values)))
    with suspended(server):  # makes all requests arrive in one event loop iteration
        for number, client in enumerate(crowd):
            client.send_raw(b"".join(encode("GET", f"k{(number + 3 * i) % 60}") for i in range(40)))
    for number, client in enumerate(crowd):
        assert [client.reply() for _ in range(40)] == [values[(number + 3 * i) % 60] for i in range(40)]


def test_large_values_round_trip(server):
    client = server.client(timeout=30)
    value = bytes(range(256)) * 40000
    assert client("SET", "k", value) == "OK"
    assert client("STRLEN", "k") == len(value)
    assert client("GET", "k") == value
    assert client("MGET", "k", "missing", "k") == [value, None, value]


def test_a_request_may_come_byte_by_byte(server):
    client = server.client()
    for byte in b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$5\r\nhello\r\n":
        client.send_raw(bytes([byte]))
    assert client.reply() == "OK"
    assert client("GET", "k") == b"hello"


@pytest.mark.parametrize("backend", BACKENDS)
def test_sender_that_does_not_read_does_not_block_others(new_server, backend):
    """The pipeline itself releases the other client's command, so it does not matter when this process gets a CPU."""
    server = new_server(shards=1, backend=backend)
    sender, other = server.client(), server.client()
    assert sender("SET", "k", b"x" * 100000) == "OK"
    other.send_raw(b"BLPOP begun 0\r\nGET ended\r\n")
    wait_for_info(sender, "clients", "blocked_clients", 1)
    sender.send_raw(b"RPUSH begun 1\r\n" + b"GET k\r\n" * 1500 + b"SET ended 1\r\n")  # 150 MB of replies
    assert [other.read(), other.read()] == [[b"begun", b"1"], None]
    wait_until(lambda: other("GET", "ended") == b"1")


def test_unix_socket_is_served_too(server):
    client = server.client(unix=True)
    assert client("SET", "k", "v") == "OK"
    assert server.client()("GET", "k") == b"v"


def test_big_inline_request_is_refused(server):
    client = server.client()
    client.send_raw(b"PING " + b"x" * (70 * 1024))
    assert client.reply() == "ERR Protocol error: too big inline request"
    assert client.is_closed()

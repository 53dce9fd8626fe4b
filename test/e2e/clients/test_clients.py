"""Connection handling and basic CLIENT commands."""

import re
import signal
import time

import pytest

from support.matrix import BACKENDS
from support.resp import Closed, Error, encode
from support.wait import suspend, wait_for_info, wait_until

pytestmark = pytest.mark.smoke


def fields(line):
    return dict(word.split("=", 1) for word in line.split(" "))


def clients(client, *args):
    text = bytes(client("CLIENT", "LIST", *args)).decode()
    return [fields(line) for line in text.splitlines()]


def test_ids_are_unique_and_increasing(server):
    ids = [server.client()("CLIENT", "ID") for _ in range(20)]
    assert ids == sorted(set(ids))


def test_list_shows_every_client(server):
    first, second = server.client(), server.client(resp=3)
    first("CLIENT", "SETNAME", "one")
    second("CLIENT", "SETNAME", "two")
    second("SELECT", "3")
    listed = {one["name"]: one for one in clients(first)}
    assert {"one", "two"} <= set(listed)
    assert listed["two"]["db"] == "3"
    assert listed["two"]["resp"] == "3"
    assert listed["one"]["cmd"] == "client|list"
    assert listed["one"]["addr"].startswith("127.0.0.1:")
    assert listed["one"]["laddr"] == f"127.0.0.1:{server.tls_port or server.port}"
    for name in ("id", "fd", "age", "idle", "flags", "sub", "psub", "multi", "qbuf", "qbuf-free", "argv-mem", "obl", "oll",
                 "omem", "tot-mem", "events", "user", "redir", "lib-name", "lib-ver"):
        assert name in listed["one"], name


def test_list_by_id(server):
    first, second = server.client(), server.client()
    wanted = [first("CLIENT", "ID"), second("CLIENT", "ID")]
    assert sorted(int(one["id"]) for one in clients(first, "ID", *wanted)) == sorted(wanted)


def test_info_describes_the_calling_client(server):
    client = server.client()
    client("CLIENT", "SETNAME", "me")
    info = fields(bytes(client("CLIENT", "INFO")).decode().strip())
    assert info["name"] == "me"
    assert int(info["id"]) == client("CLIENT", "ID")


def test_setinfo_names_the_library(server):
    client = server.client()
    assert client("CLIENT", "SETINFO", "LIB-NAME", "lib") == "OK"
    assert client("CLIENT", "SETINFO", "LIB-VER", "1.2.3") == "OK"
    info = fields(bytes(client("CLIENT", "INFO")).decode().strip())
    assert (info["lib-name"], info["lib-ver"]) == ("lib", "1.2.3")
    assert isinstance(client("CLIENT", "SETINFO", "NOSUCH", "x"), Error)
    assert isinstance(client("CLIENT", "SETINFO", "LIB-NAME", "a b"), Error)


def test_kill_by_id(server):
    killer, victim = server.client(), server.client()
    assert killer("CLIENT", "KILL", "ID", victim("CLIENT", "ID")) == 1
    assert victim.is_closed()
    assert killer("PING") == "PONG"


def test_kill_by_address(server):
    killer, victim = server.client(), server.client()
    assert victim("PING") == "PONG"  # ensures that the server has accepted the connection
    address = "%s:%d" % victim.sock.getsockname()
    assert killer("CLIENT", "KILL", address) == "OK"
    assert victim.is_closed()
    assert killer("CLIENT", "KILL", address) == "ERR No such client"


def test_kill_by_filters(server):
    killer = server.client()
    victims = [server.client() for _ in range(5)]
    for victim in victims:
        victim("PING")
    assert killer("CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes") >= 5
    assert all(victim.is_closed() for victim in victims)
    assert killer("PING") == "PONG"


def test_self_kill_replies_before_closing(server):
    client = server.client()
    assert client("CLIENT", "KILL", "ID", client("CLIENT", "ID"), "SKIPME", "no") == 1
    assert client.is_closed()


def test_reset_clears_connection_state(server):
    client = server.client(resp=3)
    client("CLIENT", "SETNAME", "me")
    client("SELECT", "2")
    assert client("RESET") == "RESET"
    assert client("CLIENT", "GETNAME") is None
    info = fields(bytes(client("CLIENT", "INFO")).decode().strip())
    assert info["db"] == "0"
    assert info["resp"] == "2"


def test_monitor_shows_commands_and_hides_secrets(server):
    watcher, worker = server.client(), server.client()
    assert watcher("MONITOR") == "OK"
    worker("SET", "k", "a \"quoted\" value\n")
    worker("AUTH", "default", "secret-word")
    worker("GET", "k")
    lines = []
    while not lines or '"GET"' not in lines[-1].upper():
        lines.append(str(watcher.read()))
    assert any('"SET" "k" "a \\"quoted\\" value\\n"' in line for line in lines)
    assert not any("secret-word" in line for line in lines)
    stamp = lines[0].split(" ")[0]
    assert abs(float(stamp) - time.time()) < 60


def test_monitor_sees_commands_of_all_shards_in_the_order_of_their_replies(server):
    watcher, worker = server.client(), server.client()
    watcher("MONITOR")
    for i in range(30):
        worker("SET", f"key{i}", i)
    seen = [str(watcher.read()).rsplit(" ", 1)[1] for _ in range(30)]
    assert seen == [f'"{i}"' for i in range(30)]


def test_quit_replies_before_closing(server):
    client = server.client()
    replies = client.pipeline("SET k v", "QUIT")
    assert replies == ["OK", "OK"]
    assert client.is_closed()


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
    suspend(server.process)  # makes all requests arrive in one event loop iteration
    try:
        for number, client in enumerate(crowd):
            client.send_raw(b"".join(encode("GET", f"k{(number + 3 * i) % 60}") for i in range(40)))
    finally:
        server.process.send_signal(signal.SIGCONT)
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


def test_a_slow_reader_gets_everything(server):
    client = server.client(timeout=60)
    client("SET", "k", b"x" * 100000)
    client.send_raw(b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n" * 300)
    other = server.client()
    wait_until(lambda: re.search(rb" omem=[1-9]", other("CLIENT", "LIST")))
    assert other("PING") == "PONG"
    assert all(len(client.reply()) == 100000 for _ in range(300))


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


@pytest.mark.parametrize("request_line", [b"POST / HTTP/1.1\r\nHost: x\r\n\r\n", b"Host: x\r\n",
                                          b"GET / HTTP/1.1\r\nHost: x\r\n\r\n"])
def test_http_requests_close_the_connection(server, request_line):
    client = server.client()
    client.send_raw(request_line)
    assert client.is_closed(2)


def test_protocol_errors_reply_and_close_the_connection(server):
    client = server.client()
    client.send_raw(b"*1\r\n$x\r\n")
    assert client.reply() == "ERR Protocol error: invalid bulk length"
    with pytest.raises(Closed):
        client.reply()


def test_big_inline_request_is_refused(server):
    client = server.client()
    client.send_raw(b"PING " + b"x" * (70 * 1024))
    assert client.reply() == "ERR Protocol error: too big inline request"
    assert client.is_closed()

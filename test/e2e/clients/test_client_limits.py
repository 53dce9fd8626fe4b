"""Client limits: output and query buffers, idle timeout, maxclients, maxmemory-clients and protected mode."""

import os
import re
import socket
import time

import pytest

from support import stall
from support.no_reply import has_no_reply
from support.placement import client_on, keys_of
from support.resp import Client, Closed, Error, encode, info_dict
from support.wait import let_time_pass, wait_for_info, wait_until


def flood(client, command, count):
    client.send_raw(command * count)


def fill(client, key, size):
    assert client("SETRANGE", key, size - 1, "x") == size


def log_has(server, text):
    return text in server.log_since_start()


def test_hard_output_limit_closes_a_client_that_does_not_read(server):
    control = server.client()
    fill(control, "big", 1_000_000)
    assert control("CONFIG", "SET", "client-output-buffer-limit", "normal 8000000 0 0") == "OK"
    non_reading = server.client()
    number = non_reading("CLIENT", "ID")
    flood(non_reading, b"GET big\r\n", 40)
    wait_until(lambda: control("CLIENT", "LIST", "ID", number) == b"")
    wait_until(lambda: log_has(server, f"Client id={number} "))
    assert log_has(server, "closed for overcoming of output buffer limits.")
    assert int(info_dict(control("INFO", "stats"))["client_output_buffer_limit_disconnections"]) >= 1
    assert control("PING") == "PONG"


def test_all_unread_output_is_reported(server):
    subscriber, control = server.client(), server.client()
    number = subscriber("CLIENT", "ID")
    subscriber("SUBSCRIBE", "news")
    for _ in range(100):
        flood(control, b"PUBLISH news " + b"x" * 1000 + b"\r\n", 200)
        assert {control.read() for _ in range(200)} == {1}
        line = control("CLIENT", "LIST", "ID", number).decode()
        if not line or int(re.search(r" omem=(\d+)", line)[1]) > 1_000_000:
            break
    assert " obl=0 " in line
    subscriber.close()


def test_a_single_reply_over_the_hard_limit_is_not_sent(server):
    control = server.client()
    fill(control, "big", 150_000)
    assert control("CONFIG", "SET", "client-output-buffer-limit", "normal 100000 0 0") == "OK"
    with pytest.raises((Closed, ConnectionError)):
        server.client()("GET", "big")
    assert control("CONFIG", "SET", "client-output-buffer-limit", "normal 0 0 0") == "OK"


def test_keys_with_a_ttl_do_not_make_a_reply_count_more(new_server):
    """As in Redis 8.8 (networking.c, checkClientOutputBufferLimits), only what the client would receive counts."""
    client = new_server(shards=2, args={"client-output-buffer-limit": "normal 200kb 0 0"}).client()
    keys = list("abcdefgh")
    for key in keys:
        assert client("SET", key, "1", "EX", 10000) == "OK"
    for _ in range(3):
        assert client("EXISTS", *keys * 4000) == 32000
        assert client("MGET", *keys * 3000) == [b"1"] * 24000
    with pytest.raises(Closed):
        client("MGET", *keys * 9000)


def assert_closed_after_a_second(control, non_reading):
    number = non_reading("CLIENT", "ID")
    assert control("CONFIG", "SET", "client-output-buffer-limit", "normal 0 5000000 1") == "OK"
    started_at = time.monotonic()
    flood(non_reading, b"GET big\r\n", 30)
    wait_until(lambda: control("CLIENT", "LIST", "ID", number) == b"")
    assert time.monotonic() - started_at > 0.9


def test_soft_output_limit_closes_after_its_duration(server):
    control = server.client()
    fill(control, "big", 1_000_000)
    assert_closed_after_a_second(control, server.client())


def test_a_client_that_reads_in_time_survives_a_soft_limit(server):
    """Its next excess gets the whole duration again."""
    control, client = server.client(), server.client()
    client.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)  # after fast reading, Linux may grow it to 32 MB
    fill(control, "big", 1_000_000)
    assert control("CONFIG", "SET", "client-output-buffer-limit", "normal 0 5000000 1000") == "OK"
    flood(client, b"GET big\r\n", 30)
    let_time_pass(1.2, "the client stays above the soft limit for longer than the next duration")
    for _ in range(30):
        assert len(client.read()) == 1_000_000
    assert_closed_after_a_second(control, client)


def test_a_client_may_write_everything_before_it_reads(server):
    """As in Redis, replies of any total size are buffered and delivered complete and in order."""
    client = server.client(timeout=60)
    keys = [f"big{i}" for i in range(8)]
    for i, key in enumerate(keys):
        client("SET", key, f"{i}" * 100_000)
    rounds = 120
    requests = b"".join(encode("GET", keys[i % 8]) + encode("ECHO", f"{i}:" + "y" * 20_000) for i in range(8 * rounds))
    client.send_raw(requests)  # about 20 MB; the replies are 115 MB
    other = server.client()
    wait_until(lambda: re.search(rb" omem=[1-9].* cmd=(echo|get) ", other("CLIENT", "LIST")))
    for i in range(8 * rounds):
        assert client.reply() == str(i % 8).encode() * 100_000
        assert client.reply() == f"{i}:".encode() + b"y" * 20_000
    client("DEL", *keys)


def test_query_buffer_limit_closes_the_client(server):
    control = server.client()
    assert control("CONFIG", "SET", "client-query-buffer-limit", "1048576") == "OK"
    client = server.client()
    try:
        client.send_raw(b"*2\r\n$4\r\nECHO\r\n$2000000\r\n" + b"x" * 1_900_000)
    except (BrokenPipeError, ConnectionResetError):
        pass
    assert client.is_closed()
    wait_until(lambda: log_has(server, "Closing client that reached max query buffer length: id="))
    assert int(info_dict(control("INFO", "stats"))["client_query_buffer_limit_disconnections"]) >= 1


@pytest.mark.parametrize("size, per_write", ((100_000, 1), (5000, 1), (10, 2000)))
def test_the_query_buffer_limit_includes_queued_commands(server, size, per_write):
    """Redis 8.8 adds the MULTI queue to the query buffer (networking.c, readQueryFromClient)."""
    control, client, queued_bytes = server.client(), server.client(), 0
    assert control("CONFIG", "SET", "client-query-buffer-limit", "1mb") == "OK"
    assert client("MULTI") == "OK"
    with pytest.raises((Closed, ConnectionError)):
        while queued_bytes < 1_100_000:
            client.pipeline(*[("SET", "k", "v" * size)] * per_write)
            queued_bytes += size * per_write
    assert queued_bytes >= (900_000 if per_write == 1 else 100_000)
    assert control("EXISTS", "k") == 0


def test_large_commands_do_not_pile_up_behind_a_stalled_shard(new_server):
    server = new_server(shards=2, args=stall.ARGS)
    client, witness = client_on(server, 0), client_on(server, 0)
    command, sent = encode("SET", keys_of(1, 2)[0], "v" * (8 << 20)), 0
    with stall.stalled(server, 1):
        client.sock.setblocking(False)
        refusals = 0
        while refusals < 20:
            try:
                sent, refusals = sent + client.sock.send(memoryview(command)[sent % len(command):]), 0
            except BlockingIOError:
                stall.settle(witness)
                refusals += 1
            assert sent < 100 << 20
    assert client.read() == "OK"


@pytest.mark.parametrize("shards", (1, 2, 7))
def test_unauthenticated_clients_have_lower_limits(new_server, shards):
    server = new_server(shards=shards, args={"requirepass": "secret"}, start=False)
    server.start(wait=False)
    wait_until(lambda: log_has(server, "Ready to accept"))
    many = server.client()
    many.send("ECHO", *["x"] * 10)
    assert many.read() == Error("ERR Protocol error: unauthenticated multibulk length")
    assert many.is_closed()
    long = server.client()
    long.send_raw(b"*2\r\n$4\r\nECHO\r\n$20000\r\n")
    assert long.read() == Error("ERR Protocol error: unauthenticated bulk length")
    assert long.is_closed()
    admin = server.client()  # after a short turn, the socket would take the few replies, and none would be pending
    assert admin.pipeline("AUTH secret", "CONFIG SET client-turn-us 1000000") == ["OK", "OK"]
    non_reader = server.client()
    try:
        for _ in range(300):
            non_reader.send_raw(b"GET k\r\n" * 1000)
    except (BrokenPipeError, ConnectionResetError):
        pass
    else:
        assert non_reader.is_closed()
    known = server.client()
    assert known("GET", "k") == Error("NOAUTH Authentication required.")
    assert known("AUTH", "secret") == "OK"
    assert known("ECHO", "x" * 100_000) == b"x" * 100_000


@pytest.mark.smoke
@pytest.mark.parametrize("shards", (1, 2, 7))
def test_http_requests_are_refused_and_logged_once(new_server, shards):
    server = new_server(shards=shards)
    protected = server.client()
    for request in (b"POST / HTTP/1.1\r\nHost: x\r\n\r\nSET k v\r\n", b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\nSET k v\r\n"):
        browser = server.client()
        browser.send_raw(request)
        assert browser.is_closed()
    assert protected("GET", "k") is None
    log = server.log_since_start()
    assert log.count("Possible SECURITY ATTACK detected.") == 1
    assert re.search(r"Connection from 127\.0\.0\.1:\d+ aborted\.", log)


def test_idle_clients_are_disconnected(server):
    control = server.client()
    quiet = [server.client() for _ in range(6)]
    for c in quiet:
        c("PING")
    control("CONFIG", "SET", "timeout", "1")
    wait_for_info(control, "clients", "connected_clients", 1)
    for c in quiet:
        assert c.is_closed()
    assert control("PING") == "PONG"


def test_monitors_are_exempt_from_the_idle_timeout(server):
    control, watcher = server.client(), server.client()
    watcher("MONITOR")
    idle = server.client()("CLIENT", "ID")
    control("CONFIG", "SET", "timeout", "1")
    wait_until(lambda: control("CLIENT", "LIST", "ID", idle) == b"")
    assert b" flags=O " in control("CLIENT", "LIST")


@pytest.mark.parametrize("shards", (1, 2, 7))
def test_exceeding_maxclients_returns_an_error(new_server, shards):
    server = new_server(shards=shards, args={"maxclients": "10"})
    clients = [server.client()]
    wait_for_info(clients[0], "clients", "connected_clients", 1)  # the readiness probe has disconnected
    for _ in range(9):
        clients.append(server.client())
        assert clients[-1]("PING") == "PONG"
    extra = server.client()
    assert extra.read() == Error("ERR max number of clients reached")
    assert extra.is_closed()
    clients.pop().close()
    wait_until(lambda: responds(server))
    assert int(info_dict(clients[0]("INFO", "stats"))["rejected_connections"]) >= 1


def responds(server):
    client = server.client()
    try:
        return client("PING") == "PONG"
    except (Closed, ConnectionError):
        return False


def own_address():
    """An address of this machine that is not loopback, or None."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect(("192.0.2.1", 9))
            address = probe.getsockname()[0]
        except OSError:
            return None
    return None if address.startswith("127.") or address == "0.0.0.0" else address


def test_protected_mode_rejects_remote_clients(new_server):
    address = own_address()
    if not address:
        pytest.skip("no non-loopback address")
    server = new_server(shards=2, args={"bind": "*"})
    with Client(server.port, host=address) as remote:
        assert remote.read().code == "DENIED"
        assert remote.is_closed()
    assert (admin := server.client())("CONFIG", "SET", "requirepass", "secret") == "OK"
    with Client(server.port, host=address) as remote:
        assert remote("AUTH", "secret") == "OK"
    assert admin("CONFIG", "SET", "protected-mode", "no", "requirepass", "") == "OK"
    with Client(server.port, host=address) as allowed_remote:
        assert allowed_remote("PING") == "PONG"


def test_keepalive_is_set_on_connections(server):
    client = server.client()
    client("PING")
    port = client.sock.getsockname()[1]
    sockets = os.popen("ss -tno state established 2>/dev/null").read()
    if not sockets:
        pytest.skip("no socket inspection tool is installed")
    line = [l for l in sockets.splitlines() if f":{server.port} " in l and f":{port}" in l]
    assert any("keepalive" in l for l in line)


def test_memory_of_connections_is_counted(server):
    control = server.client()
    idle = [server.client() for _ in range(50)]
    for c in idle:
        c.send_raw(b"*2\r\n$4\r\nECHO\r\n$60000\r\n" + b"x" * 50000)
    wait_until(lambda: int(info_dict(control("INFO", "memory"))["mem_clients_normal"]) > 50 * 50000)
    for c in idle:
        c.close()
    wait_until(lambda: int(info_dict(control("INFO", "memory"))["mem_clients_normal"]) < 50 * 50000)


@pytest.mark.parametrize("shards", (1, 2, 7))
def test_a_pipeline_over_the_limit_resumes_with_replies_pending_fsync(new_server, shards):
    server = new_server(shards=shards, args={"appendonly": "yes", "appendfsync": "always"})
    client = server.client()
    count = 5000
    client.send_raw(b"".join(b"SET k%d v\r\n" % i for i in range(count)))
    assert [client.read() for _ in range(count)] == ["OK"] * count
    assert client("DBSIZE") == count


def test_client_eviction_closes_the_largest_clients_first(server):
    """Incomplete requests count toward maxmemory-clients."""
    observer = server.client()
    clients = [server.client() for _ in range(6)]
    for i, client in enumerate(clients):
        client.send_raw(b"*2\r\n$4\r\nECHO\r\n$5000000\r\n" + b"x" * (i + 1) * 100000)

    def input_bytes():
        return sum(int(size) for size in re.findall(rb" qbuf=(\d+)", observer("CLIENT", "LIST")))

    wait_until(lambda: input_bytes() >= 2100000)
    observer("CONFIG", "SET", "maxmemory-clients", "1500000")
    assert clients[5].is_closed()
    assert has_no_reply(observer, *clients[:2])
    assert 0 < int(info_dict(observer("INFO"))["evicted_clients"]) < 6
    observer("CONFIG", "SET", "maxmemory-clients", "0")


@pytest.mark.parametrize("command", (["WATCH"], ["SUBSCRIBE"], ["PSUBSCRIBE"], ["CLIENT", "TRACKING", "ON", "BCAST", "PREFIX"]))
def test_watched_keys_and_subscriptions_count_as_client_memory(server, command):
    control = server.client()
    control("CLIENT", "NO-EVICT", "ON")
    assert control("CONFIG", "SET", "maxmemory-clients", 200_000) == "OK"
    non_reading = server.client()
    with pytest.raises((Closed, ConnectionError)):
        for i in range(100):
            non_reading(*command, f"{i:05}" + "x" * 5000)
    assert control("CONFIG", "SET", "maxmemory-clients", 0) == "OK"


@pytest.mark.parametrize("command", ("CLIENT SETNAME", "CLIENT SETINFO LIB-NAME", "CLIENT SETINFO LIB-VER", "HIMPORT PREPARE set"))
def test_names_and_fieldsets_count_as_client_memory(server, command):
    client = server.client()
    assert client(*command.split(), "x" * 3_000_000) == "OK"
    client("PING")
    assert int(re.search(rb"tot-mem=(\d+)", bytes(client("CLIENT", "INFO")))[1]) > 3_000_000


def test_queued_commands_count_as_client_memory(server):
    control = server.client()
    control("CLIENT", "NO-EVICT", "ON")
    assert control("CONFIG", "SET", "maxmemory-clients", 2_000_000) == "OK"
    non_reading = server.client()
    non_reading("MULTI")
    with pytest.raises((Closed, ConnectionError)):
        for _ in range(10):
            non_reading("SET", "k", "x" * 500_000)
    assert control("EXISTS", "k") == 0
    assert control("CONFIG", "SET", "maxmemory-clients", 0) == "OK"


def test_output_limit_applies_before_client_eviction(server):
    """Output over client-output-buffer-limit does not cause other clients to be evicted."""
    control = server.client()
    fill(control, "big", 4_000_000)
    heavy = server.client()
    number = heavy("CLIENT", "ID")
    heavy.send_raw(b"*2\r\n$4\r\nECHO\r\n$6000000\r\n" + b"x" * 5_000_000)
    wait_until(lambda: b" qbuf=5000000 " in bytes(control("CLIENT", "LIST", "ID", number)))
    control("CONFIG", "SET", "maxmemory-clients", 8_000_000, "client-output-buffer-limit", "normal 3000000 0 0")
    non_reading = server.client()
    non_reading.send("GET", "big")
    assert non_reading.is_closed()
    assert has_no_reply(control, heavy)
    control("CONFIG", "SET", "maxmemory-clients", 0, "client-output-buffer-limit", "normal 0 0 0")


def test_a_tiny_maxmemory_clients_leaves_room_to_correct_it(new_server):
    """As in Redis 8.8.0 and Valkey 9.1.0, for example after `10` was typed for `10%`."""
    client = new_server(shards=2).client()
    assert client("CONFIG", "SET", "maxmemory-clients", 10) == "OK"
    assert client("PING") == "PONG"
    assert client("CONFIG", "SET", "maxmemory-clients", 0) == "OK"


def test_a_no_evict_client_is_not_evicted(server):
    client, other = server.client(), server.client()
    client("CLIENT", "NO-EVICT", "on")
    client("CONFIG", "SET", "maxmemory-clients", "1mb")
    client.send_raw(b"*2\r\n$4\r\nECHO\r\n$3000000\r\n" + b"x" * 2000000)  # counts until the request is complete
    assert other.is_closed()
    client.send_raw(b"x" * 1000000 + b"\r\n")
    assert client.read() == b"x" * 3000000
    client("CONFIG", "SET", "maxmemory-clients", "0")

"""Busy connections move to shards with less load, and behave as before.

balance_policy_test.c tests when they must not move."""

import collections
import random
import ssl
import threading

import pytest

from support import stall
from support.placement import client_on, keys_of, shard_of
from support.resp import Closed, Error, encode, info_dict
from support.shard_ports import start_with_shard_ports
from support.wait import wait_until

SHARDS = 4
DEPTH = 200
every_backend = pytest.mark.parametrize("backend", ["io_uring", "epoll"])


@pytest.fixture
def start(new_server):
    def start(backend="io_uring", tls=False, **args):
        return new_server(shards=SHARDS, backend=backend, tls=tls, args={"enable-debug-command": "yes", **args})

    return start


def listed_shard(admin, number):
    (line,) = bytes(admin("CLIENT", "LIST", "ID", number)).splitlines()
    return int(line.split(b"io-thread=")[1].split()[0])


def request_move(admin, number, shard):
    assert admin("DEBUG", "MOVE-CLIENT", number, shard) == "OK"


def move(admin, number, shard):
    wait_until(lambda: request_move(admin, number, shard) or listed_shard(admin, number) == shard)


def moves(client):
    lines = info_dict(client("INFO", "threads")).values()
    return sum(int(line.split("moved_clients=")[1].split(",")[0]) for line in lines if "moved_clients=" in line)


def load(clients):
    """Sends large requests, which are enough load even for a server under a sanitizer. They store nothing, because
    compressing each value and moving it to flash would leave too few requests on a busy machine."""
    request = encode("SET", "absent", "x" * 1000000, "XX")
    for _ in range(20):
        for client in clients:
            client.send_raw(request)
        for client in clients:
            assert client.reply() is None


def test_busy_clients_spread_unless_that_is_off(start):
    servers = start(**{"move-clients": "no"}), start(**{"move-clients": "yes"})
    fixed, balanced = ([client_on(server, 1) for _ in range(SHARDS)] for server in servers)

    def has_spread():
        load(fixed + balanced)
        return len({shard_of(client) for client in balanced}) == SHARDS

    wait_until(has_spread)
    assert {shard_of(client) for client in fixed} == {1}


@pytest.mark.not_with("flash", reason="needs 300 reads of one key to end within a tick of 2 ms")
@pytest.mark.smoke
@every_backend
def test_a_client_keeps_its_state(start, backend):
    server = start(backend, **{"maxmemory-clients": "100mb"})
    admin, client = server.client(), client_on(server, 1, resp=3)
    admin.do("ACL SETUSER app on >secret ~key* +@all")
    client.pipeline("AUTH app secret", "SELECT 3", "CLIENT SETNAME mover", "SET key0 in3")
    number = client("CLIENT", "ID")
    for shard in (2, 0, 3):
        move(admin, number, shard)
        assert client.pipeline("CLIENT ID", "CLIENT GETNAME", "GET key0", "GET key-1") == [number, b"mover", b"in3", None]
        assert isinstance(client("GET", "forbidden"), Error)
    assert moves(admin) == 3
    assert admin("ACL", "DELUSER", "app") == 1
    assert client.is_closed()
    wait_until(lambda: info_dict(admin("INFO", "clients"))["connected_clients"] == "1")


@pytest.mark.smoke
@pytest.mark.axes("tls")
@every_backend
@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
def test_no_command_is_lost_while_clients_move_and_are_killed(start, backend, tls, seed):
    """Like a proxy, each client always has requests in flight, and the last is cut at a random byte.
    A client that CLIENT KILL misses, or CLIENT LIST shows twice, was in transit."""
    server = start(backend, tls)
    admin, stop, failures = server.client(), threading.Event(), []
    clients = {client("CLIENT", "ID"): client for client in (server.client() for _ in range(3))}
    keys = [keys_of(shard, SHARDS, len(clients)) for shard in range(SHARDS)]

    def work(index, client):
        rng, counts = random.Random(seed + index), [0] * SHARDS
        expected, unsent = collections.deque(), b""
        try:
            while True:
                for shard in rng.choices(range(SHARDS), k=DEPTH // 4):
                    counts[shard] += 1
                    unsent += encode("INCR", keys[shard][index])
                    expected.append(counts[shard])
                cut = len(unsent) - rng.randrange(1, 20)
                client.send_raw(unsent[:cut])
                unsent = unsent[cut:]
                while len(expected) > DEPTH:
                    assert client.reply() == expected.popleft()
        except Exception as error:
            if not (stop.is_set() and isinstance(error, (Closed, ConnectionError, ssl.SSLError))):
                failures.append(error)

    def has_moved_often():
        assert not failures
        for number in clients:
            request_move(admin, number, (listed_shard(admin, number) + 1) % SHARDS)
        assert admin.pipeline("ACL SETUSER default +incr", "CLIENT PAUSE 10000 WRITE", "CLIENT UNPAUSE") == ["OK"] * 3
        return moves(admin) >= 20

    threads = [threading.Thread(target=work, args=pair) for pair in enumerate(clients.values())]
    for thread in threads:
        thread.start()
    try:
        wait_until(has_moved_often)
    finally:
        stop.set()
        killed = [admin("CLIENT", "KILL", "ID", number) for number in clients]
        for thread in threads:
            thread.join()
    assert killed == [1] * len(clients) and not failures


@every_backend
@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
def test_a_client_moves_in_the_middle_of_a_large_value(start, backend, tls):
    server = start(backend, tls)
    admin, client, value = server.client(), client_on(server, 0), random.randbytes(400000)
    number, request = client("CLIENT", "ID"), encode("SET", "k", value)
    for step, at in enumerate(range(0, len(request), 70001)):
        client.send_raw(request[at:at + 70001])
        move(admin, number, (step + 1) % SHARDS)
    assert client.reply() == "OK" and client("GET", "k") == value


def test_a_transaction_moves_with_its_client(start):
    server = start()
    admin, client = server.client(), client_on(server, 0)
    number, keys = client("CLIENT", "ID"), [keys_of(shard, SHARDS)[0] for shard in range(SHARDS)]
    for changed in [*keys, "unwatched"]:
        client("WATCH", *keys)
        move(admin, number, 1)
        client.pipeline("MULTI", "INCR n")
        move(admin, number, 2)
        admin("SET", changed, 1)
        assert info_dict(admin("INFO", "clients"))["watching_clients"] == "1"
        assert client("EXEC") == (None if changed in keys else [1])
    assert info_dict(admin("INFO", "clients"))["watching_clients"] == "0"


@every_backend
def test_a_blocked_client_that_is_to_move_can_be_served_unblocked_and_closed(start, backend):
    server = start(backend)
    admin, clients = server.client(), [client_on(server, 0) for _ in range(4)]
    numbers = [client("CLIENT", "ID") for client in clients]
    for index, client in enumerate(clients):
        client.send_raw(encode("BLPOP", f"list{index}", 0) + encode("INCR", "n"))
    wait_until(lambda: info_dict(admin("INFO", "clients"))["blocked_clients"] == "4")
    for number in numbers:
        request_move(admin, number, 2)
    admin("RPUSH", "list0", "job")
    assert [clients[0].reply(), clients[0].reply()] == [[b"list0", b"job"], 1]
    assert admin("CLIENT", "UNBLOCK", numbers[1]) == 1
    assert [clients[1].reply(), clients[1].reply()] == [None, 2]
    assert admin("CLIENT", "KILL", "ID", numbers[2]) == 1
    clients[3].close()
    wait_until(lambda: info_dict(admin("INFO", "clients"))["connected_clients"] == "3")
    assert admin("GET", "n") == b"2"


def test_a_client_that_does_not_read_is_not_held_for_ever(start):
    server = start()
    admin, client = client_on(server, 0), client_on(server, 0)
    number = client("CLIENT", "ID")
    admin("SET", "large", "x" * 1000000)
    client.send_raw(encode("GET", "large") * 30 + encode("INCR", "n"))
    wait_until(lambda: admin("GET", "n") == b"1")
    request_move(admin, number, 2)
    stall.settle(admin)
    client.send("INCR", "n")
    wait_until(lambda: admin("GET", "n") == b"2")


@pytest.mark.parametrize("state", ["SUBSCRIBE c", "CLIENT TRACKING ON", "MONITOR", "redirect target"])
def test_a_client_that_other_shards_know_of_stays(start, state):
    server = start()
    admin, client, other = server.client(), client_on(server, 0, resp=3), client_on(server, 0)
    number = client("CLIENT", "ID")
    if state == "redirect target":
        assert server.client()("CLIENT", "TRACKING", "ON", "REDIRECT", number) == "OK"
    else:
        client.send(*state.split())
        client.read()
    request_move(admin, number, 2)
    move(admin, other("CLIENT", "ID"), 2)  # shows that there was time to move
    assert listed_shard(admin, number) == 0


def test_a_client_of_a_shard_port_stays(new_server):
    server, ports = start_with_shard_ports(new_server, args={"enable-debug-command": "yes"})
    admin, other = server.client(), client_on(server, 0)
    request_move(admin, ports[0]("CLIENT", "ID"), 2)
    move(admin, other("CLIENT", "ID"), 2)
    assert shard_of(ports[0]) == 0


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_new_clients_spread_evenly_over_more_shards_than_are_compared(new_server):
    server = new_server(shards=40)
    clients = [server.client() for _ in range(120)]
    counts = collections.Counter(shard_of(client) for client in clients)
    assert len(counts) == 40 and max(counts.values()) <= 4


def test_the_accepting_shard_keeps_a_new_client_unless_another_has_fewer(new_server):
    server = new_server(shards=40)
    admin = client_on(server, 1)
    for _ in range(5):
        wait_until(lambda: b"connected_clients:1\r" in bytes(admin("INFO", "clients")))
        client = server.client()
        assert shard_of(client) == 0
        client.close()


@pytest.mark.smoke
@every_backend
def test_a_client_that_arrives_at_a_busy_script_can_kill_it(start, backend):
    server = start(backend, **{"busy-reply-threshold": 1, "visiting": "no"})
    caller, client, admin = (client_on(server, 0) for _ in range(3))
    (home,), (busy,) = keys_of(0, SHARDS), keys_of(2, SHARDS)
    client_id = client("CLIENT", "ID")
    with stall.stalled(server, 2):  # the connection follows the script into the inbox
        caller.send("EVAL", "while true do end", 1, busy)
        stall.settle(admin)
        assert admin("DEBUG", "MOVE-CLIENT", client_id, 2) == "OK"
        stall.settle(admin)
    wait_until(lambda: isinstance(client("GET", home), Error))  # shard 0 would still serve it
    assert client("SCRIPT", "KILL") == "OK"
    assert "killed" in caller.reply()
    assert shard_of(client) == 2

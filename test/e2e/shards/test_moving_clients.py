"""A connection moves to the shard that owns most of its keys (docs/design/connections.md), and behaves as before."""

import collections
import random
import threading

import pytest

from support import stall
from support.placement import client_on, keys_of, shard_of
from support.resp import Client, Closed, Error, encode, info_dict
from support.wait import wait_until

SHARDS = 4
VOTES = 300  # more commands than a decision needs
TICKS = 20
every_backend = pytest.mark.parametrize("backend", ["io_uring", "epoll"])


@pytest.fixture
def start(new_server):
    return lambda backend="io_uring", **args: new_server(shards=SHARDS, backend=backend, args={"hz": 500, **args})


def use(client, shard):
    (key,) = keys_of(shard, SHARDS)
    return client.pipeline(*[("STRLEN", key)] * VOTES)


def move(client, shard):
    wait_until(lambda: use(client, shard) and shard_of(client) == shard)


def moves(client):
    lines = info_dict(client("INFO", "threads")).values()
    return sum(int(line.split("moved_clients=")[1].split(",")[0]) for line in lines if "moved_clients=" in line)


def another_client_moves(other, stay):
    """Shows that there was time to move. `stay` keeps the client under test as busy."""
    for step in range(1, 4):
        target = (shard_of(other) + step) % SHARDS
        wait_until(lambda: stay() and use(other, target) and shard_of(other) == target)  # noqa: B023


@pytest.mark.smoke
@every_backend
def test_a_client_keeps_its_state(start, backend):
    server = start(backend, **{"maxmemory-clients": "100mb"})
    admin, client = server.client(), client_on(server, 1, resp=3)
    admin.do("ACL SETUSER app on >secret ~key* +@all")
    client.pipeline("AUTH app secret", "SELECT 3", "CLIENT SETNAME mover", "SET key0 in3")
    number = client("CLIENT", "ID")
    for shard in (2, 0, 3):
        move(client, shard)
        assert client.pipeline("CLIENT ID", "CLIENT GETNAME", "GET key0", "GET key-1") == [number, b"mover", b"in3", None]
        assert isinstance(client("GET", "forbidden"), Error)
    assert moves(admin) == 3
    assert admin("ACL", "DELUSER", "app") == 1
    assert client.is_closed()
    wait_until(lambda: info_dict(admin("INFO", "clients"))["connected_clients"] == "1")


@pytest.mark.smoke
@every_backend
def test_no_command_is_lost_while_clients_move_and_are_killed(start, backend, seed):
    """Requests are cut at random bytes. A client that CLIENT KILL misses, or CLIENT LIST shows twice, was in transit."""
    server = start(backend)
    admin, stop, failures = server.client(), threading.Event(), []
    clients = {client("CLIENT", "ID"): client for client in (server.client() for _ in range(3))}
    keys = [keys_of(shard, SHARDS, len(clients)) for shard in range(SHARDS)]

    def work(index, client):
        rng, counts = random.Random(seed + index), [0] * SHARDS
        try:
            while True:
                shard = rng.randrange(SHARDS)
                for _ in range(10):
                    request = encode("INCR", keys[shard][index]) * 100
                    cut = rng.randrange(len(request))
                    client.send_raw(request[:cut])
                    client.send_raw(request[cut:])
                    assert [client.reply() for _ in range(100)] == list(range(counts[shard] + 1, counts[shard] + 101))
                    counts[shard] += 100
        except Exception as error:
            if not (stop.is_set() and isinstance(error, (Closed, ConnectionError))):
                failures.append(error)

    def has_moved_often():
        assert not failures
        for number in clients:
            assert bytes(admin("CLIENT", "LIST", "ID", number)).count(b"\n") == 1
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


@pytest.mark.parametrize("state", ["WATCH w", "SUBSCRIBE c", "CLIENT TRACKING ON", "redirect target"])
def test_a_client_that_other_shards_know_of_stays(start, state):
    server = start()
    client = client_on(server, 0, resp=3)
    if state == "redirect target":
        assert server.client()("CLIENT", "TRACKING", "ON", "REDIRECT", client("CLIENT", "ID")) == "OK"
    else:
        client.send(*state.split())
        client.read()
    another_client_moves(server.client(), lambda: use(client, 2))
    assert shard_of(client) == 0


def test_a_tls_client_stays(new_server):
    server = new_server(shards=SHARDS, tls=True, args={"hz": 500})
    client = client_on(server, 0)
    with Client(server.port) as plain:
        another_client_moves(plain, lambda: use(client, 2))
    assert shard_of(client) == 0


def test_a_client_with_keys_everywhere_stays(start):
    server = start()
    client = client_on(server, 0)
    keys = [keys_of(shard, SHARDS)[0] for shard in (1, 1, 2, 3)]
    another_client_moves(server.client(), lambda: client.pipeline(*[("GET", key) for key in keys] * (VOTES // 4)))
    assert shard_of(client) == 0


def test_the_clients_of_a_hot_key_do_not_gather_on_its_owner(start):
    server = start()
    clients = [server.client() for _ in range(4 * SHARDS)]
    for _ in range(TICKS):
        for client in clients:
            use(client, 2)
    assert [shard_of(client) for client in clients].count(2) <= 4 + 4 // 4 + 2


def test_new_clients_spread_evenly_over_more_shards_than_are_compared(new_server):
    server = new_server(shards=40)
    clients = [server.client() for _ in range(120)]
    counts = collections.Counter(shard_of(client) for client in clients)
    assert len(counts) == 40 and max(counts.values()) <= 4


def test_move_clients_no(start):
    server = start(**{"move-clients": "no"})
    client = client_on(server, 0)
    for _ in range(5 * TICKS):
        use(client, 2)
    assert shard_of(client) == 0
    client("CONFIG", "SET", "move-clients", "yes")
    move(client, 2)


@pytest.mark.smoke
@every_backend
def test_a_client_that_arrives_at_a_busy_script_can_kill_it(start, backend):
    server = start(backend, **{"busy-reply-threshold": 1, "visiting": "no", "enable-debug-command": "yes"})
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

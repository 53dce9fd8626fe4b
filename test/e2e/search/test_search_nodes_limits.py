"""What queries across a cluster may take from other clients and from the operator."""

import itertools
import os
import re
import resource
import socket

import pytest

from support.cluster import create_cluster
from support.memory import growth_below
from support.resp import info_number as info
from support.wait import suspended, wait_until

LABELS = "TS.QUERYINDEX", "all=1"


@pytest.mark.fails_with_many_shards("each shard has its own connections to other nodes")
def test_a_burst_of_queries_leaves_descriptors_and_connections(new_server):
    """A node that cannot open nodes.conf exits."""
    origin, *others = create_cluster(new_server, 3, args={"maxclients": 100})
    limit = len(os.listdir(f"/proc/{origin.server.process.pid}/fd")) + 105
    resource.prlimit(origin.server.process.pid, resource.RLIMIT_NOFILE, (limit, limit))
    clients = [origin.server.client() for _ in range(60)]
    for node in others:
        node("CLIENT", "PAUSE", 200, "ALL")
    for client in clients:
        client.send(*LABELS)
    assert [client.reply() for client in clients] == [[]] * len(clients)
    assert origin("CLUSTER", "SAVECONFIG") == "OK"
    assert all(info(node, "connected_clients") < 25 for node in others)


def test_nodes_at_maxclients_still_call_each_other(new_server):
    """A cluster node of Redis 8.8.0 gives clients this error, whatever they send."""
    nodes = origin, other = create_cluster(new_server, 2)
    assert {node("CONFIG", "SET", "maxclients", 1) for node in nodes} == {"OK"}
    assert origin.client.pipeline(LABELS, "FT.CREATE i SCHEMA t TAG", "FT.SEARCH i *") == [[], "OK", [0]]
    attempts = b"", b"SET a 1\r\n", b"UNKNOWN\r\n", b"GET\r\n", b"AUTH default x\r\nSET a 1\r\n", b"RESET\r\nSET a 1\r\n", b'AUTH "internal connection" wrong\r\nSET a 1\r\n'
    for attempt in attempts:
        with socket.create_connection(("127.0.0.1", other.port), timeout=30) as client, client.makefile("rb") as replies:
            client.sendall(attempt)
            assert [line for line in replies if b"WRONGPASS" not in line] == [b"-ERR max number of clients + cluster connections reached\r\n"]
    assert other("DBSIZE") == 0 and info(other, "rejected_connections") >= len(attempts)


def test_clients_beyond_maxclients_take_no_place_and_cannot_stay(new_server):
    """Redis 8.8.0 closes and counts them at once. These never begin their TLS handshake, so the error cannot be sent."""
    node, _ = create_cluster(new_server, 2, tls=True, args={"tls-cluster": "yes", "tls-handshake-timeout": 600})
    wait_until(lambda: info(node, "connected_clients") == 1)
    assert node("CONFIG", "SET", "maxclients", 1) == "OK"
    silent = [socket.create_connection(("127.0.0.1", node.port), timeout=30) for _ in range(4)]
    silent.pop().close()
    wait_until(lambda: info(node, "rejected_connections") >= 3)
    assert node("CONFIG", "SET", "maxclients", 3) == "OK"
    assert node.server.client()("PING") == "PONG"
    for client in silent:
        with client:
            assert client.recv(1) == b""
    wait_until(lambda: info(node, "rejected_connections") == 4)


def test_queries_that_wait_for_their_turn_end_with_a_silent_node_and_at_shutdown(new_server):
    origin, other = create_cluster(new_server, 2, shards=1, args={"maxclients": 20, "cluster-allow-reads-when-down": "yes"})
    clients = [origin.server.client() for _ in range(8)]

    def ask(timeout_ms):
        origin("CONFIG", "SET", "cluster-node-timeout", timeout_ms)
        for client in clients:
            client.send(*LABELS)

    with suspended(other.server):
        ask(200)
        assert all("does not answer" in client.reply() for client in clients)
        ask(100000)
        origin.client.send("SHUTDOWN", "NOSAVE")
        origin.server.wait_for_exit()


def test_a_pipeline_of_failing_queries_has_one_call_at_a_time(new_server):
    origin, other = create_cluster(new_server, 2)
    before = info(other, "total_connections_received")
    other("CLIENT", "PAUSE", 200, "ALL")
    assert all("such index" in reply for reply in origin.client.pipeline(*["FT.SEARCH none *"] * 200))
    assert info(other, "total_connections_received") - before < 40


@pytest.mark.not_with("flash", reason="expects eviction or OOM, but the tier makes room")
def test_the_series_of_other_nodes_count_as_query_memory(new_server):
    """They take several times the size of their message, and could otherwise evict the origin's keys."""
    origin, other = create_cluster(new_server, 2)
    other("EVAL", "for i = 1, 8000 do redis.call('TS.ADD', '{a}' .. i, 1, 1, 'CHUNK_SIZE', 48, 'LABELS', 'all', 1) end", 1, "{a}")
    query = "TS.MRANGE", "-", "+", "FILTER", "all=1"
    assert len(origin(*query)) == 8000
    origin("SETRANGE", "b", 16 << 20, "x")
    origin("CONFIG", "SET", "maxmemory", info(origin, "used_memory"))
    assert "SEARCH_OOM" in origin(*query)[:10]


def test_a_large_answer_is_not_copied_in_one_piece(new_server):
    """Each such copy would stop a shard. Unlike that time, its memory can be measured on a busy machine."""
    origin, other = create_cluster(new_server, 2, args={"search-timeout": 0})
    assert origin.client.do("FT.CREATE i SCHEMA n NUMERIC") == "OK"
    other("EVAL", "for i = 1, 2000 do redis.call('HSET', '{a}' .. i, 'pad', ARGV[1]) end", 1, "{a}", "x" * 10000)
    with growth_below(other.server, 60e6), growth_below(origin.server, 50e6):
        assert origin.client.do("FT.AGGREGATE i * LOAD 1 @pad WITHCURSOR COUNT 1")[0] == [2000, [b"pad", b"x" * 10000]]


@pytest.mark.slow
def test_an_idle_connection_does_not_keep_its_request(new_server):
    origin, other = create_cluster(new_server, 2)
    assert origin.client.do("FT.CREATE i SCHEMA n NUMERIC") == "OK"
    before = info(origin, "allocator_allocated")
    assert origin("FT.SEARCH", "i", "*", "PARAMS", 2, "unused", "x" * (40 << 20), "DIALECT", 2) == [0]
    wait_until(lambda: info(origin, "allocator_allocated") - before < 20 << 20)
    clients = other("CLIENT", "LIST").decode()  # the connection's last command may be the PING of a late probe
    assert max(map(int, re.findall(r"tot-net-in=(\d+)", clients))) > 40 << 20, clients


def test_an_error_about_the_state_of_another_node_names_it(new_server):
    origin, other = create_cluster(new_server, 2, args={"busy-reply-threshold": 1})
    other.server.client().send("EVAL", "while true do end", 0)
    wait_until(lambda: str(other("DBSIZE")).startswith("BUSY"))
    error = origin(*LABELS)
    assert other("SCRIPT", "KILL") == "OK"
    assert error.startswith("BUSY") and other.address in error


def test_the_statistics_of_many_terms_give_the_scores_of_a_standalone_server(new_server):
    """They are exported in several steps."""
    nodes, alone = create_cluster(new_server, 2), new_server(shards=1).client()
    for client in nodes[0], alone:
        client("FT.CREATE", "idx", "SCHEMA", "t", "TEXT")
    for number, client in itertools.product(range(1, 9), (*nodes, alone)):
        client("HSET", f"doc:{number}", "t", " ".join(f"word{nth}" for nth in range(0, 2000, number)))
    query = "FT.SEARCH", "idx", "word*", "WITHSCORES", "NOCONTENT", "TIMEOUT", 0
    assert alone(*query)[0] == 8
    assert [node(*query) for node in nodes] == [alone(*query)] * 2


def test_a_user_with_many_key_patterns_tests_few_keys_in_an_iteration(new_server):
    origin, other = create_cluster(new_server, 2, shards=1)
    origin("FT.CREATE", "idx", "SCHEMA", "t", "TAG")
    other.client.pipeline(*[("HSET", f"doc:{{a}}{number}", "t", "x") for number in range(500)])
    origin("ACL", "SETUSER", "user", "on", "nopass", "+@all", *(f"~doc:*x{number}" for number in range(2000)), "~*}7")
    other("ACL", "SETUSER", "user", "on", "nopass", "+@all", "~*")
    assert origin("FT.SEARCH", "idx", "*", "LIMIT", 0, 0) == [500]
    origin("AUTH", "user", "")
    before = info(other, "eventloop_cycles")
    assert origin("FT.SEARCH", "idx", "*", "NOCONTENT") == [1, b"doc:{a}7"]
    assert info(other, "eventloop_cycles") - before > 50

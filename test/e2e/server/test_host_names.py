"""Host names with several addresses, in connections to other servers and in `bind`, and the name that TLS announces.

Sources: getaddrinfo(3), RFC 6066, and Redis 8.12.2 for the announced name and for `bind`."""

import socket
import ssl
from pathlib import Path

import pytest
from support import slot_migration, tls
from support.cluster import create_cluster
from support.preload import build_library
from support.resp import WAIT_SECONDS_MAX, Client, Error
from support.server import free_port, tool
from support.wait import wait_for_info, wait_until

UNUSABLE, REFUSING, LISTENING = "fe80::1", "127.0.0.2", "127.0.0.1"  # connect() fails at once for the first: it lacks a zone
ONLY_LAST_WORKS = f"{UNUSABLE} {REFUSING} {UNUSABLE} 127.0.0.3 {LISTENING}"


@pytest.fixture(scope="module")
def library(tmp_path_factory):
    return build_library(Path(__file__).with_name("named_addresses.c"), tmp_path_factory.mktemp("names"))


@pytest.fixture
def resolve(library, monkeypatch):
    """Sets the addresses that node.test has for the servers that start afterwards."""
    def set_addresses(addresses):
        monkeypatch.setenv("LD_PRELOAD", str(library))
        monkeypatch.setenv("NODE_ADDRESSES", addresses)
    return set_addresses


def require_ipv6():
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("this host has no IPv6 loopback address")


# ---- several addresses ----


@pytest.mark.parametrize("backend", ["io_uring", "epoll"])
@pytest.mark.parametrize("uses_tls", [False, True], ids=["plain", "tls"])
def test_the_first_attempt_reaches_the_last_address(new_server, resolve, backend, uses_tls):
    resolve(ONLY_LAST_WORKS)
    switch = "yes" if uses_tls else "no"
    other = new_server(shards=2, tls=uses_tls)
    server = new_server(backend=backend, tls=uses_tls, args={"tls-replication": switch, "tls-cluster": switch})
    client, port = server.client(), other.tls_port or other.port
    values = {f"k{i}": b"%d" % i * 100_000 for i in range(4)}
    client.pipeline(*(("SET", key, value) for key, value in values.items()))
    assert client("MIGRATE", "node.test", port, "", 0, WAIT_SECONDS_MAX * 1000, "KEYS", *values) == "OK"
    assert client.pipeline("DBSIZE", ("REPLICAOF", "node.test", port)) == [0, "OK"]
    wait_for_info(client, "replication", "master_link_status", "up")
    assert client("MGET", *values) == list(values.values())
    assert " is down" not in server.log() and "failed" not in server.log()


def test_a_name_whose_addresses_all_fail_is_reported(new_server, resolve):
    resolve(f"{REFUSING} {LISTENING} {UNUSABLE}")
    client, port = new_server().client(), free_port()
    assert client("SET", "k", "v") == "OK"
    assert client("MIGRATE", "node.test", port, "k", 0, WAIT_SECONDS_MAX * 1000).code == "IOERR"
    for name, error in ("node.test", "cannot connect"), ("other.test", "cannot resolve the hostname"):
        assert client("REPLICAOF", name, port) == "OK"
        wait_for_info(client, "replication", "master_link_error", error)
    assert client("GET", "k") == b"v"


def test_addresses_are_tried_in_their_order_whatever_their_family(new_server, resolve):
    require_ipv6()
    resolve(f"::1 {LISTENING}")
    primary = new_server(shards=2, args={"bind": f"{LISTENING} ::1"})
    replica = new_server(args={"replicaof": ["node.test", primary.port]}).client()
    wait_for_info(replica, "replication", "master_link_status", "up")
    assert b"ip=::1," in primary.client()("INFO", "replication")


def test_a_sentinel_tells_clients_the_address_that_works(site, resolve):
    resolve(ONLY_LAST_WORKS)
    primary = site.add_data(program=None)
    sentinel = site.add_sentinel("sentinel resolve-hostnames yes", host="node.test")
    wait_until(lambda: sentinel.master()["runid"] and sentinel.master()["ip"] == LISTENING)
    assert sentinel("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "m") == [LISTENING.encode(), b"%d" % primary.port]


def test_cluster_nodes_that_announce_a_name_gossip_search_and_migrate(new_server, resolve):
    resolve(ONLY_LAST_WORKS)
    first, second = nodes = create_cluster(new_server, 2, shards=4)
    for node, other in nodes, reversed(nodes):
        assert node("CONFIG", "SET", "cluster-announce-ip", "node.test") == "OK"
        wait_until(lambda node=node, other=other: other.nodes()[node.id].address.startswith("node.test:"))
    for node in nodes:
        assert node("DEBUG", "CLUSTERLINK", "KILL", "TO", "ALL") == "OK"
    wait_until(lambda: all(b"disconnected" not in node("CLUSTER", "NODES") for node in nodes))
    assert first.client.do("FT.CREATE i SCHEMA n NUMERIC") == "OK"
    assert first("HSET", "b", "n", 1) == second("HSET", "a", "n", 2) == 1
    clients = [first.server.client() for _ in range(8)]  # each shard has its own connections to other nodes
    assert [client.do("FT.SEARCH i * NOCONTENT")[0] for client in clients] == [2] * len(clients)
    slot_migration.start(second)
    slot_migration.wait_for_state(second, "completed")
    assert second("HGET", "b", "n") == b"1"


# ---- Server Name Indication ----


def announced_name(listener):
    """Accepts a connection, and returns the server name in its handshake, or None."""
    names, identity = [], tls.identity("server")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(identity.cert, identity.key)
    context.sni_callback = lambda _socket, name, _context: names.append(name)
    listener.settimeout(WAIT_SECONDS_MAX)
    with listener.accept()[0] as connection:
        connection.settimeout(WAIT_SECONDS_MAX)
        context.wrap_socket(connection, server_side=True).close()
    return names[0]


def test_replicas_migrate_and_sentinels_announce_a_name_but_no_address(new_server, site, resolve):
    resolve(f"{REFUSING} {LISTENING}")
    client = new_server(tls=True, args={"tls-replication": "yes", "tls-cluster": "yes"}).client()
    directives = tls.server_args() | {"tls-port": free_port(), "tls-replication": "yes"}
    sentinel = site.add_sentinel(*(f"{name} {value}" for name, value in directives.items()), "sentinel resolve-hostnames yes", port=free_port())
    assert client("SET", "k", "v") == "OK"
    for host, name in ("node.test", "node.test"), ("node.test.", "node.test"), (LISTENING, None):
        with socket.create_server((LISTENING, 0)) as listener:
            client.send("MIGRATE", host, listener.getsockname()[1], "k", 0, WAIT_SECONDS_MAX * 1000)
            assert announced_name(listener) == name
            assert client.reply().code == "IOERR"
        with socket.create_server((LISTENING, 0)) as listener:
            assert client("REPLICAOF", host, listener.getsockname()[1]) == "OK"
            assert announced_name(listener) == name
            assert client("REPLICAOF", "NO", "ONE") == "OK"
        with socket.create_server((LISTENING, 0)) as listener:
            assert sentinel("SENTINEL", "MONITOR", "other", host, listener.getsockname()[1], 1) == "OK"
            assert announced_name(listener) == name
            assert sentinel("SENTINEL", "REMOVE", "other") == "OK"


def test_the_cluster_bus_announces_a_name(new_server, resolve):
    resolve(LISTENING)
    first, second = create_cluster(new_server, 2, shards=1, tls=True, args={"tls-cluster": "yes"})
    with socket.create_server((LISTENING, 0)) as listener:
        assert second("CONFIG", "SET", "cluster-announce-ip", "node.test", "cluster-announce-bus-port", listener.getsockname()[1]) == "OK"
        assert announced_name(listener) == "node.test"
    assert first.nodes()[second.id].address.startswith("node.test:")


# ---- bind ----


def test_bind_takes_the_address_of_a_name_that_this_host_has(new_server, resolve):
    resolve(f"192.0.2.1 {LISTENING}")
    server = new_server(args={"bind": "node.test -other.test"})
    client = server.client()
    assert client("CONFIG", "GET", "bind") == [b"bind", b"node.test -other.test"]
    assert isinstance(client("CONFIG", "SET", "bind", "other.test"), Error)
    with Client(server.port) as later:
        assert later("PING") == "PONG"
    tool("--check-config", "/dev/null", "--bind", "node.test", "-other.test", "--port", free_port())
    assert "'other.test' is not an IP address, and cannot be resolved" in tool("--check-config", "/dev/null", "--bind", "other.test", code=1)


def test_bind_takes_an_ipv6_zone(new_server):
    require_ipv6()
    server = new_server(args={"bind": f"{LISTENING} ::1%{socket.if_nametoindex('lo')}"})
    with socket.create_connection(("::1", server.port), WAIT_SECONDS_MAX) as connection:
        connection.sendall(b"PING\r\n")
        assert connection.recv(7) == b"+PONG\r\n"
    assert "is not an address of this host" in tool("--check-config", "/dev/null", "--bind", "fe80::dead%lo", code=1)

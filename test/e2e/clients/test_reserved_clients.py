"""maxclients-reserved and priority-subnets (docs/reference/LIMITS.md#clients)."""

import socket
import ssl

import pytest

from support import tls
from support.cluster import create_cluster
from support.resp import Client, Closed, Error, info_dict
from support.server import free_port
from support.wait import wait_for_info

OPERATOR, APPLICATION = "127.0.0.2", "127.0.0.1"
FULL = "ERR max number of clients reached"


def connect(port, source, context=None):
    """Returns the connection and its answer to PING, which is None if it was closed without one."""
    client = None
    try:
        client = Client(port, host="::1" if ":" in source else "127.0.0.1", source=source, tls=context)
        return client, client("PING")
    except (Closed, ConnectionError, ssl.SSLError):
        return client, None


def fill(port, source, count, context=None):
    """Opens exactly `count` connections. Returns them, and the answer to one more."""
    clients = [connect(port, source, context) for _ in range(count)]
    assert [answer for _, answer in clients] == ["PONG"] * count
    return [client for client, _ in clients], connect(port, source, context)[1]


def figures(client, *names):
    info = info_dict(client("INFO"))
    return [int(info[name]) for name in names]


@pytest.mark.parametrize("shards", [1, 3, 64])
def test_operators_get_in_when_applications_cannot(new_server, shards):
    server = new_server(shards=shards, unix=True, args={"maxclients": 8, "maxclients-reserved": 3, "priority-subnets": "127.0.0.2/31,::1"})
    admin = server.client()
    wait_for_info(admin, "clients", "connected_clients", 1)
    applications, answer = fill(server.port, APPLICATION, 4)
    assert answer == FULL == server.client(unix=True).reply()
    operators, answer = fill(server.port, OPERATOR, 3)
    assert answer == FULL
    assert figures(admin, "connected_priority_clients", "maxclients_reserved", "rejected_connections", "rejected_priority_connections") == [3, 3, 3, 1]

    operators.pop().close()
    wait_for_info(admin, "clients", "connected_clients", 7)
    assert connect(server.port, APPLICATION)[1] == FULL
    for client in applications:
        client.close()
    wait_for_info(admin, "clients", "connected_clients", 3)
    operators += [connect(server.port, "127.0.0.3")[0] for _ in range(3)]  # the reserve is not their limit
    assert fill(server.port, APPLICATION, 2)[1] == FULL


def test_changes_apply_to_open_connections(new_server):
    server = new_server(shards=3, args={"maxclients": 5, "maxclients-reserved": 100, "enable-debug-command": "yes"})
    admin = server.client()
    wait_for_info(admin, "clients", "connected_clients", 1)
    assert "maxclients-reserved is not below maxclients" in server.log_since_start()
    clients = [connect(server.port, OPERATOR)[0] for _ in range(3)]
    for subnets, count in [(OPERATOR, 3), ("127.0.0.1/32", 1), ("127.9.9.9/8, ::1", 4), ("::/0", 0), ("0.0.0.0/0", 4), ("127.0.0.4/30", 0), ("", 0), (OPERATOR, 3)]:
        assert admin("CONFIG", "SET", "priority-subnets", subnets) == "OK"
        assert admin("CONFIG", "GET", "priority-subnets")[1].decode() == subnets
        assert figures(admin, "connected_priority_clients", "maxclients_reserved") == [count, 5 if subnets else 0]
    assert connect(server.port, APPLICATION)[1] == FULL and [client("PING") for client in clients] == ["PONG"] * 3
    admin("CONFIG", "SET", "maxclients-reserved", 3)
    assert fill(server.port, APPLICATION, 1)[1] == FULL
    for client in clients:
        client.close()
    wait_for_info(admin, "clients", "connected_priority_clients", 0)


def test_invalid_subnets_are_refused(server):
    client = server.client()
    for subnets in "127.0.0.1/33", "::1/129", "::1/256", "localhost", "10.0.0.0/", "/8", "10.0.0.0/-1", "10.0.0.0/8/8", "::1 1.2.3", "1.2.3.4\0", "1" * 100:
        reply = client("CONFIG", "SET", "priority-subnets", subnets)
        assert isinstance(reply, Error) and "Invalid IP address or CIDR subnet" in reply, subnets
    assert client("CONFIG", "GET", "priority-subnets")[1] == b""


def test_ipv6_and_tls_clients(new_server):
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("needs IPv6")
    port = free_port()
    server = new_server(shards=2, args=tls.server_args() | {"tls-port": port, "bind": "127.0.0.1 ::1", "maxclients": 4, "maxclients-reserved": 2, "priority-subnets": "::/127"})
    admin = server.client()
    wait_for_info(admin, "clients", "connected_clients", 1)
    applications, answer = fill(port, APPLICATION, 1, tls.context())
    operators, last_answer = fill(port, "::1", 2, tls.context())
    assert answer is last_answer is None and figures(admin, "connected_priority_clients", "rejected_priority_connections") == [2, 1]


def test_a_cluster_node_keeps_the_reserve(new_server):
    """There, a client beyond the limit is opened first, because it might be another node."""
    node, _ = create_cluster(new_server, 2)
    wait_for_info(node.client, "clients", "connected_clients", 1)
    assert node("CONFIG", "SET", "maxclients", 3, "maxclients-reserved", 1, "priority-subnets", OPERATOR) == "OK"
    applications, answer = fill(node.port, APPLICATION, 1)
    operators, last_answer = fill(node.port, OPERATOR, 1)
    assert answer == last_answer == "ERR max number of clients + cluster connections reached"
    assert figures(node.client, "rejected_connections", "rejected_priority_connections") == [2, 1]

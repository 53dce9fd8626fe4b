"""Access checks fail closed and never act on state that has since changed.

Redis 8.8 checks and runs a command in one step (server.c, processCommand). These tests stop a shard to pull the two apart.
"""

import contextlib
import socket
import struct

import pytest

from support import network, stall
from support.matrix import BACKENDS
from support.placement import client_on, keys_of
from support.resp import Client, Closed, Error, info_dict
from support.stall import settle, stalled
from support.wait import wait_until

REMOTE = "192.0.2.1"


@pytest.fixture
def two_addresses():
    """Runs the test on a host that has REMOTE beside its loopback address."""
    if not network.is_available():
        pytest.skip("network namespaces need root")
    with network.Network() as net, net.router.entered():
        net.router.configure(f"address add {REMOTE} dev lo")
        yield


@pytest.mark.parametrize("backend", BACKENDS)
def test_protected_mode_judges_a_connection_that_was_reset_before_it_was_accepted(two_addresses, new_server, backend):
    server = new_server(shards=1, backend=backend, args={"bind": "*"})
    admin = server.client()
    with stalled(server, 0):
        for address in (REMOTE, "127.0.0.1"):
            with socket.create_connection((address, server.port)) as sock:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                sock.sendall(f"INCR {address}\r\n".encode())
    wait_until(lambda: admin("GET", "127.0.0.1") == b"1" and info_dict(admin("INFO"))["connected_clients"] == "1")
    assert admin("GET", REMOTE) is None
    assert info_dict(admin("INFO"))["rejected_connections"] == "1"


def test_a_remote_client_that_connects_while_the_first_password_is_set_stays_out(two_addresses, new_server):
    server = new_server(shards=2, args={"bind": "*"})
    admin, witness = client_on(server, 0), client_on(server, 0)
    with contextlib.ExitStack() as stack:
        with stalled(server, 1):
            early = [stack.enter_context(Client(server.port, host=REMOTE)) for _ in range(2)]
            admin.send("CONFIG", "SET", "requirepass", "secret")
            settle(witness)
            late = [stack.enter_context(Client(server.port, host=REMOTE)) for _ in range(4)]
            settle(witness)
        assert admin.read() == "OK"
        for remote in early + late:
            with contextlib.suppress(Closed, ConnectionError):
                assert getattr(remote("PING"), "code", None) in ("DENIED", "NOAUTH")


class Site:
    """Three shards, an administrator on shard 0, and the user `u`, who may do everything but has an ACL to check."""

    def __init__(self, server):
        self.server = server
        self.admin, self.witnesses = client_on(server, 0), [client_on(server, shard) for shard in (0, 1)]
        self.keys = [keys_of(shard, 3)[0] for shard in range(3)]
        assert self.admin.do("ACL SETUSER u on >p ~* &* +@all -lolwut") == "OK"

    def user(self, shard=1, **options):
        client = client_on(self.server, shard, **options)
        assert client.do("AUTH u p") == "OK"
        return client

    def send(self, client, *args):
        """Sends a command and lets shards 0 and 1 do what they can."""
        client.send(*args)
        settle(*self.witnesses)


@pytest.fixture
def site(new_server):
    return Site(new_server(shards=3, args=stall.ARGS))


@pytest.mark.parametrize("command, publish", (("SUBSCRIBE", "PUBLISH"), ("PSUBSCRIBE", "PUBLISH"), ("SSUBSCRIBE", "SPUBLISH")))
def test_a_subscription_in_progress_does_not_survive_its_permission(site, command, publish):
    user = site.user()
    with stalled(site.server, 2):
        site.send(user, command, "secret")
        site.send(site.admin, "ACL", "SETUSER", "u", "resetchannels")
    assert site.admin.read() == "OK"
    assert user.read() == Error("NOPERM No permissions to access a channel")
    assert site.admin(publish, "secret", "x") == 0


def test_a_change_inside_a_transaction_does_not_overtake_one_in_flight(new_server):
    """With one shard, the first CONFIG SET is still in the inbox when EXEC runs."""
    server = new_server(shards=1)
    first, second = server.client(), server.client()
    assert second.pipeline("MULTI", "CONFIG SET list-max-listpack-size 2", "CONFIG SET requirepass new")[0] == "OK"
    with stalled(server, 0):
        first.send("CONFIG", "SET", "list-max-listpack-size", 100, "requirepass", "old")
        second.send_raw(b"EXEC\r\nRESET\r\nAUTH new\r\n")
    assert [first.read(), second.read(), second.read(), second.read()] == ["OK", ["OK", "OK"], "RESET", "OK"]
    if second.do("CONFIG GET list-max-listpack-size")[1] == b"2":
        assert second.pipeline("RPUSH l a b c", "OBJECT ENCODING l") == [3, b"quicklist"]


@pytest.mark.smoke
def test_concurrent_changes_inside_and_outside_transactions(new_server):
    server = new_server(shards=4)
    clients = [server.client() for _ in range(6)]
    for turn in range(100):
        for n, client in enumerate(clients):
            change = f"CONFIG SET slowlog-max-len {turn * 6 + n}\r\nACL SETUSER u{n} reset ~{turn}\r\n"
            client.send_raw((f"MULTI\r\n{change}EXEC\r\n" if n % 2 else change).encode())
        for n, client in enumerate(clients):
            assert [client.read() for _ in range(4 if n % 2 else 2)][-1] == (["OK", "OK"] if n % 2 else "OK")


def test_a_change_of_a_listener_is_not_overtaken_by_a_later_change(site):
    """`bind` is changed on shard 0's own thread, in a round that waits for all shards."""
    other, user = client_on(site.server, 0), site.user()
    with stalled(site.server, 2):
        site.send(site.admin, "CONFIG", "SET", "bind", "127.0.0.1", "availability-zone", "first")
        site.send(other, "CONFIG", "SET", "availability-zone", "second")
    assert [site.admin.read(), other.read()] == ["OK", "OK"]
    assert user("HELLO")[-1] == b"second"  # from the copy of its shard
